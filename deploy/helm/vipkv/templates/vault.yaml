{{- with .Values.vault.services }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "vipkv.name" $ }}-key-services
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{ include "vipkv.labels" $ | nindent 4 }}
data:
  key-services.yaml: |
    {{- toYaml . | nindent 4 }}
{{- end }}
