# With the probe /votez, a pod may stop if all others are ready. So this is one budget for all pools, and has no values.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "vipkv.name" $ }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "vipkv.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "vipkv.selector" . | nindent 6 }}
