# SPDX-License-Identifier: Apache-2.0
# A release with Quorate on pods with volumes (docs/operations/containers.md). The states survive
# a stop of all pods.
# At the first deployment, found the cluster by hand, and never from an init container:
#   kubectl exec statefulset/app -- /app/bin/quorate init
# The nodes find each other by this name, which is in DNS_CLUSTER_QUERY. No node is ready before
# the cluster has formed, so the addresses of all pods are published.
apiVersion: v1
kind: Service
metadata:
  name: app-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: app
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: app
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: app
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  # Before you scale below three pods, read docs/operations/scaling.md.
  replicas: 3
  serviceName: app-nodes
  # No pod is ready before a majority runs, so pods must not wait for each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: app
  template:
    metadata:
      labels:
        app: app
    spec:
      # 5 s more than stop_timeout.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        # nobody, as a number: a kubelet can't verify a name.
        runAsUser: 65534
        runAsGroup: 65534
        seccompProfile:
          type: RuntimeDefault
        # A new volume belongs to root. This lets an image that runs as nobody write to it.
        fsGroup: 65534
        fsGroupChangePolicy: OnRootMismatch
      # The cluster survives the loss of a zone or a machine if it has pods in three of them
      # (docs/operations/zones.md).
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: app
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: app
      # The constraints above are skipped on machines without a zone label.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app: app
      containers:
        - name: app
          image: registry.example.com/app:1.0.0
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          # Adjust these to your application. A pod that gets too little CPU loses its lease.
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: RELEASE_NODE
              value: "app@$(POD_NAME).app-nodes.$(POD_NAMESPACE).svc.cluster.local"
            - name: RELEASE_DISTRIBUTION
              value: "name"
            - name: RELEASE_COOKIE
              valueFrom:
                secretKeyRef:
                  name: app
                  key: cookie
            # A new node looks for the cluster here. IPv6-only pods also need ERL_AFLAGS with
            # -proto_dist inet6_tcp.
            - name: DNS_CLUSTER_QUERY
              value: "app-nodes"
            # The default data directory is below this one.
            - name: XDG_DATA_HOME
              value: "/data"
            # The volumes keep the states, so a new pod need not wait for a copy.
            - name: QUORATE_AWAIT_REPLICAS
              value: "false"
            # Empty unless Kubernetes copies this label from the machine to its pods
            # (by default from version 1.35). Then only the machine counts.
            - name: QUORATE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: QUORATE_HOST_ID
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
          volumeMounts:
            - name: data
              mountPath: /data
          startupProbe:
            exec:
              command: [/app/bin/quorate, probe, startup]
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          readinessProbe:
            exec:
              command: [/app/bin/quorate, probe, ready]
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          livenessProbe:
            exec:
              command: [/app/bin/quorate, probe, live]
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
