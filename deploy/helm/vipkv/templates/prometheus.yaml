{{- $p := .Values.prometheus }}
{{- $labels := merge (dict) $p.labels (include "vipkv.labels" . | fromYaml) }}
{{- if $p.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "vipkv.name" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toYaml $labels | nindent 4 }}
spec:
  # The headless Service also lists the pods that are not ready.
  selector:
    matchLabels:
      vipkv/release: {{ include "vipkv.name" $ }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: http
      interval: {{ $p.interval }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $p.job }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if $p.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "vipkv.name" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toYaml $labels | nindent 4 }}
spec:
  {{- .Files.Get "files/alerts.yml" | required "files/alerts.yml is missing" | replace "job=\"vipkv\"" (print "job=" (quote $p.job)) | nindent 2 }}
{{- end }}
