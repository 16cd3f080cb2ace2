{{- define "vipkv.nodeRules" -}}
- {apiGroups: [""], resources: [secrets], resourceNames: [{{ include "vipkv.adminSecret" . | quote }}], verbs: [get, patch]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [list]}
{{- end }}
{{ include "vipkv.account" (dict "root" . "name" (include "vipkv.name" $) "annotations" dict "rules" (include "vipkv.nodeRules" .)) }}
