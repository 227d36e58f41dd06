# SPDX-License-Identifier: Apache-2.0
# Hourly backups and a weekly drill for the release in statefulset.yaml
# (docs/operations/backups.md). They need two secrets:
#   kubectl create secret generic app-backup-key --from-file=key=backup.key
#   kubectl create secret generic app-backup --from-literal=BACKUP_URL=s3://BUCKET/app \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=... \
#     --from-literal=AWS_REGION=...
apiVersion: batch/v1
kind: CronJob
metadata:
  name: app-backup
spec:
  schedule: "17 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        spec:
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            # nobody, as a number: a kubelet can't verify a name.
            runAsUser: 65534
            runAsGroup: 65534
            seccompProfile:
              type: RuntimeDefault
            # Gives the process access to the key by its group.
            fsGroup: 65534
          containers:
            - name: backup
              # It needs libzstd1, libcurl4 and ca-certificates, which `mix quorate.gen.release` adds.
              image: registry.example.com/app:1.0.0
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 100m
                  memory: 256Mi
              command: [/bin/sh, -ec]
              args:
                - |
                  # Any member with a majority will do.
                  for pod in app-0 app-1 app-2; do
                    export RELEASE_NODE="app@$pod.app-nodes.$POD_NAMESPACE.svc.cluster.local"
                    if /app/bin/quorate wait --timeout 10; then break; fi
                  done
                  /app/bin/quorate backup create "$BACKUP_URL" --key-file /backup/key
                  /app/bin/quorate backup prune "$BACKUP_URL" --key-file /backup/key
              envFrom:
                - secretRef:
                    name: app-backup
              env:
                - name: POD_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: RELEASE_COOKIE
                  valueFrom:
                    secretKeyRef:
                      name: app
                      key: cookie
              volumeMounts:
                - name: key
                  mountPath: /backup
                  readOnly: true
          volumes:
            - name: key
              secret:
                secretName: app-backup-key
                defaultMode: 0440
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: app-drill
spec:
  schedule: "30 3 * * 0"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        spec:
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            # nobody, as a number: a kubelet can't verify a name.
            runAsUser: 65534
            runAsGroup: 65534
            seccompProfile:
              type: RuntimeDefault
            # Gives the process access to the key by its group.
            fsGroup: 65534
          containers:
            - name: drill
              # It needs libzstd1, libcurl4 and ca-certificates, which `mix quorate.gen.release` adds.
              image: registry.example.com/app:1.0.0
              securityContext:
                allowPrivilegeEscalation: false
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 100m
                  memory: 256Mi
              command: [/bin/sh, -ec]
              args:
                - |
                  # Any member with a majority will do.
                  for pod in app-0 app-1 app-2; do
                    export RELEASE_NODE="app@$pod.app-nodes.$POD_NAMESPACE.svc.cluster.local"
                    if /app/bin/quorate wait --timeout 10; then break; fi
                  done
                  /app/bin/quorate backup drill "$BACKUP_URL" --key-file /backup/key --dir /scratch
              envFrom:
                - secretRef:
                    name: app-backup
              env:
                - name: POD_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: RELEASE_COOKIE
                  valueFrom:
                    secretKeyRef:
                      name: app
                      key: cookie
              volumeMounts:
                - name: key
                  mountPath: /backup
                  readOnly: true
                - name: scratch
                  mountPath: /scratch
          volumes:
            - name: key
              secret:
                secretName: app-backup-key
                defaultMode: 0440
            # Space for one copy of all states.
            - name: scratch
              emptyDir: {}
