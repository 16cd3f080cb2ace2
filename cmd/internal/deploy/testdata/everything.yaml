# Values that turn on every part of the chart.
image: {repository: registry.example.net/vipkv, tag: "1", pullSecrets: [{name: registry}]}
replicas: 5
storage: {className: fast}
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: database, operator: Exists}]
pools:
  vip: {replicas: 3, nodeSelector: {disk: nvme}, storage: {size: 500Gi}, locality: {rack: "7"}}
zones: {spread: required}
secrets: {keyfile: own-keyfile, admin: own-admin}
service: {type: LoadBalancer, annotations: {example.net/internal: "true"}}
names: [kv.example.net]
http: {enabled: true, corsOrigins: ["https://app.example.com"]}
vault:
  services:
    bank: {address: "https://vault.example.net:8200", token-file: token}
  secret: vault-token
backup: {enabled: true, destination: "s3://backups/prod", secret: s3, prune: {keep: 30d, secret: s3-prune}}
prometheus: {serviceMonitor: true, rules: true, annotations: true, job: chat, labels: {release: prometheus}}
settings: {cache-bytes: 1073741824, lost-after: 5m}
priorityClassName: database
podAnnotations: {example.net/owner: chat}
extraArgs: [--otlp-endpoint=https://collector.example.net]
extraEnv: [{name: TZ, value: UTC}]
extraVolumes: [{name: shared, emptyDir: {}}]
extraVolumeMounts: [{name: shared, mountPath: /shared}]
link: {enabled: true, sourceRanges: [192.0.2.0/24]}
exclusivePools: true
