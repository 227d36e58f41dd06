# SPDX-License-Identifier: Apache-2.0
# A release with Quorate on pods without volumes (docs/operations/containers.md). Each pod hands
# its states over before it exits. If all pods stop at once, the states are lost.
# At the first deployment, found the cluster by hand, and never from an init container:
#   kubectl exec deployment/app -- /app/bin/quorate init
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
kind: Deployment
metadata:
  name: app
spec:
  replicas: 3
  # A new pod is ready when the states are copied (docs/operations/containers.md).
  progressDeadlineSeconds: 7200
  # One pod at a time, and no preStop hook: only one voter can leave without a full copy.
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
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
        # This lets an image that runs as nobody use any kind of volume, and mounted secrets.
        fsGroup: 65534
      # The cluster survives the loss of a zone or a machine if it has pods in three of them
      # (docs/operations/zones.md).
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: app
          # Old pods don't count, since they are about to stop.
          matchLabelKeys: [pod-template-hash]
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: app
          matchLabelKeys: [pod-template-hash]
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
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: RELEASE_NODE
              value: "app@$(POD_IP)"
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
            # With the brackets it is valid for IPv4 and for IPv6.
            - name: QUORATE_PROBE_LISTEN
              value: "[$(POD_IP)]:9471"
          volumeMounts:
            - name: data
              mountPath: /data
          startupProbe:
            httpGet:
              path: /startupz
              port: 9471
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 300
          readinessProbe:
            httpGet:
              path: /readyz
              port: 9471
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          livenessProbe:
            httpGet:
              path: /livez
              port: 9471
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
      volumes:
        - name: data
          emptyDir: {}
