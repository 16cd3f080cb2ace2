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
  # With the probe /votez, a pod may stop if all others are ready. Do not raise this, and do not set
  # unhealthyPodEvictionPolicy: a pod that is not ready may still be needed for a quorum.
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
  # With Parallel, a rolling update would stop a pod while one with a lower ordinal is down. So the operator restarts pods,
  # after vipkv node ok-to-stop.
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
            - --data=$(DATA)
            - --keyfile=/etc/vipkv/keyfile
            - --listen=0.0.0.0:7400
            - --listen-peer=0.0.0.0:7401
            - --listen-http=0.0.0.0:7402
            - --advertise=$(POD).vipkv-nodes.$(NAMESPACE).svc:7400
            - --advertise-peer=$(POD).vipkv-nodes.$(NAMESPACE).svc:7401
            - --advertise-http=$(POD).vipkv-nodes.$(NAMESPACE).svc:7402
            - --names=vipkv,vipkv.$(NAMESPACE),vipkv.$(NAMESPACE).svc,vipkv.$(NAMESPACE).svc.cluster.local,localhost,127.0.0.1
            - --names=$(POD).vipkv-nodes,$(POD).vipkv-nodes.$(NAMESPACE),$(POD).vipkv-nodes.$(NAMESPACE).svc.cluster.local
            - --locality=region=$(REGION),zone=$(ZONE)
          # Commands such as vipkv debug bundle write to the current directory.
          workingDir: /tmp
          env:
            - {name: DATA, value: /var/lib/vipkv/store}
            # Kubernetes copies these labels from the pod's machine, by default from version 1.35 on.
            - name: REGION
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/region']"}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # On a busy machine, the pod gets only its request. So the node's capacity follows that.
            - name: VIPKV_CPU_REQUEST_MILLIS
              valueFrom: {resourceFieldRef: {resource: requests.cpu, divisor: 1m}}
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
          # /votez also needs the others to reach this node, and its replicas to be up to date. It stays 200 when a peer dies.
          readinessProbe:
            httpGet: {path: /votez, port: http}
            periodSeconds: 1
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
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {sizeLimit: 256Mi}}
        - name: keyfile
          secret: {secretName: vipkv-keyfile, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
