# The values of the chart. docs/deploy/kubernetes.md explains them, and values.schema.json refuses unknown ones.
# `helm upgrade --reuse-values` does not read this file, so the templates must repeat the default of each new value.

# The name of the Service, and RELEASE in all other names. Empty: the release's name. Set it before the install, because
# another name is another cluster.
fullnameOverride: ""

image:
  # `make image` builds the image. Push it to your registry.
  repository: vipkv
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: []

# The number of pods outside all pools, at least 3.
replicas: 3

# These four are also the defaults of each pool.
resources:
  requests: {cpu: "1", memory: 4Gi}
  limits: {memory: 4Gi}
storage:
  # Kubernetes does not let an upgrade change these. An empty class is the default one.
  size: 100Gi
  className: ""
nodeSelector: {}
tolerations: []

# Further StatefulSets. Their nodes have the label pool=NAME, and hold only the tenants that require it.
# The clients of those tenants use the Service RELEASE-pool-NAME. The pool's own "service" sets its type and annotations.
#   vip: {replicas: 3, nodeSelector: {disk: nvme}, storage: {size: 500Gi}}
pools: {}
# Take the pods of all pools out of the main Service. Set it before you place a tenant or the system range with --exclusive.
exclusivePools: false

# Whether each pod needs a machine of its own: required or preferred.
antiAffinity: required
zones:
  # Whether the pods of a StatefulSet must be spread evenly over the zones: required or preferred.
  spread: preferred
# More labels for each node's --locality. region and zone come from the pod's machine.
locality: {}

secrets:
  # Your own Secret with the key "keyfile". Empty: RELEASE-keyfile is created.
  keyfile: ""
  # The Secret with the keys "credential" and "backup-credential". It is created and filled if necessary. Empty: RELEASE-admin.
  admin: ""

service:
  type: ClusterIP
  annotations: {}
# More names and addresses at which clients reach the cluster, for the certificates.
names: []
clusterDomain: cluster.local

http:
  # Serve HTTP/JSON on port 7403.
  enabled: false
  # The origins of web pages that may call it, such as https://app.example.com.
  corsOrigins: []

link:
  # A Service RELEASE-link with the peer port, for the other cluster of `vipkv standby pair`.
  enabled: false
  type: LoadBalancer
  annotations: {}
  # The networks of the other site, for a LoadBalancer. Empty: any.
  sourceRanges: []

vault:
  # The content of --key-services. Relative paths name keys of the Secret below.
  #   bank: {address: "https://vault.example.com:8200", token-file: token}
  services: {}
  secret: ""

backup:
  enabled: false
  schedule: "*/5 * * * *"
  # s3://BUCKET/PREFIX, or dir:/backups with volumeClaim.
  destination: ""
  # A Secret with the variables of S3, such as AWS_ENDPOINT_URL and AWS_ACCESS_KEY_ID.
  secret: ""
  # An existing volume claim, which is mounted at /backups.
  volumeClaim: ""
  # Further flags of `vipkv backup run`, such as --full-after-age=1d.
  args: []
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 512Mi}
  # These four also apply to prune: an existing service account, as for a web identity, and volumes, as for a private CA.
  serviceAccountName: ""
  podAnnotations: {}
  extraVolumes: []
  extraVolumeMounts: []
  prune:
    # How long to keep backups, such as 30d. Empty: nothing is deleted.
    keep: ""
    schedule: "2 3 * * *"
    # A Secret with S3 credentials that may delete. Empty: that of the backup.
    secret: ""
    # A service account that may delete. Empty: that of the backup.
    serviceAccountName: ""
    args: []

prometheus:
  # A ServiceMonitor and a PrometheusRule, for the Prometheus Operator.
  serviceMonitor: false
  rules: false
  # Labels of both, by which your Prometheus selects them.
  labels: {}
  # The label job of the metrics. Give each release its own.
  job: vipkv
  interval: 15s
  # The annotations prometheus.io/* on the pods, for a Prometheus without the operator.
  annotations: false

# How long the hooks of an upgrade wait for unready pods and for a decommission. Give helm a longer --timeout.
hookWait: 4m
# How long a deleted pod may wait until its node can stop without the loss of a quorum.
terminationGracePeriodSeconds: 600
# RollingUpdate, or OnDelete to restart pods yourself.
updateStrategy: RollingUpdate

# Settings that override `vipkv config set`, such as cache-bytes.
settings: {}
logLevel: info
# The data directory, on the pod's volume. Change it only to recover from a lost majority.
dataDirectory: /var/lib/vipkv/store

priorityClassName: ""
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 7400
  runAsGroup: 7400
  fsGroup: 7400
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
extraContainers: []
