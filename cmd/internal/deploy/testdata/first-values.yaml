# The defaults of the first chart. Do not add to them.
image:
  repository: vipkv
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: []
replicas: 3
resources:
  requests: {cpu: "1", memory: 4Gi}
  limits: {memory: 4Gi}
storage:
  size: 100Gi
  className: ""
nodeSelector: {}
tolerations: []
pools: {}
antiAffinity: required
zones:
  spread: preferred
locality: {}
secrets:
  keyfile: ""
  admin: ""
service:
  type: ClusterIP
  annotations: {}
names: []
clusterDomain: cluster.local
http:
  enabled: false
vault:
  services: {}
  secret: ""
backup:
  enabled: false
  schedule: "*/5 * * * *"
  destination: ""
  secret: ""
  volumeClaim: ""
  args: [--full-after=300, --full-after-age=1d]
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 512Mi}
  prune:
    keep: ""
    schedule: "2 3 * * *"
    secret: ""
prometheus:
  serviceMonitor: false
  rules: false
  labels: {}
  job: vipkv
  interval: 15s
  annotations: false
hookWait: 4m
terminationGracePeriodSeconds: 600
updateStrategy: RollingUpdate
settings: {}
logLevel: info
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
