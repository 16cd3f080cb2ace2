# Three nodes, for any namespace. Set the image, and create the secret vipkv-keyfile first. See docs/deploy/containers.md.
apiVersion: v1
kind: Service
metadata:
  name: vipkv-nodes
  labels: {app.kubernetes.io/name: vipkv}
spec:
  clusterIP: None
  # A node is ready only when it reaches a majority, so it needs the names of nodes that are not ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: vipkv}
  ports:
    - {name: client, port: 7400}
    - {name: peer, port: 7401}
    - {name: http, port: 7402}
---
# The endpoint for clients.
apiVersion: v1
kind: Service
metadata:
  name: vipkv
  labels: {app.kubernetes.io/name: vipkv}
spec:
  selector: {app.kubernetes.io/name: vipkv}
  ports:
    - {name: client, port: 7400}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: vipkv
  labels: {app.kubernetes.io/name: vipkv}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: vipkv}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: vipkv
  labels: {app.kubernetes.io/name: vipkv}
spec:
  serviceName: vipkv-nodes
  replicas: 3
  # Otherwise a cold start waits for the first pod, which waits for a majority.
  podManagementPolicy: Parallel
  # A ready node may still be catching up, so the operator restarts pods, after vipkv node ok-to-stop.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: vipkv}
  template:
    metadata:
      labels: {app.kubernetes.io/name: vipkv}
    spec:
      automountServiceAccountToken: false
      # The service "vipkv" would set variables that begin with VIPKV_.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 7400
        runAsGroup: 7400
        fsGroup: 7400
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: vipkv}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: vipkv}
      containers:
        - name: vipkv
          image: vipkv:latest
          imagePullPolicy: IfNotPresent
          # Never add --init: a pod with a new volume would make a second cluster.
          args:
            - start
            - --data=/var/lib/vipkv/store
            - --keyfile=/etc/vipkv/keyfile
            - --listen=0.0.0.0:7400
            - --listen-peer=0.0.0.0:7401
            - --listen-http=0.0.0.0:7402
            - --advertise=$(POD).vipkv-nodes.$(NAMESPACE).svc:7400
            - --advertise-peer=$(POD).vipkv-nodes.$(NAMESPACE).svc:7401
            - --advertise-http=$(POD).vipkv-nodes.$(NAMESPACE).svc:7402
            - --names=vipkv,vipkv.$(NAMESPACE),vipkv.$(NAMESPACE).svc,localhost,127.0.0.1
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: http, containerPort: 7402}
          # /readyz needs a majority. As a liveness probe, it would restart the survivors of an outage.
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: "1", memory: 4Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # The volume holds the data directory and, beside it, the identity directory.
            - {name: data, mountPath: /var/lib/vipkv}
            - {name: keyfile, mountPath: /etc/vipkv, readOnly: true}
      volumes:
        - name: keyfile
          secret: {secretName: vipkv-keyfile, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
