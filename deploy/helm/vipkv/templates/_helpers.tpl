{{/* The name of the clients' Service, and the start of all other names. */}}
{{- define "vipkv.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* The labels of the nodes' pods and volume claims. `vipkv kubernetes` finds them by these. */}}
{{- define "vipkv.selector" -}}
app.kubernetes.io/name: vipkv
app.kubernetes.io/instance: {{ include "vipkv.name" $ }}
{{- end }}

{{- define "vipkv.labels" -}}
{{ include "vipkv.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "vipkv.keyfileSecret" -}}
{{ .Values.secrets.keyfile | default (print (include "vipkv.name" $) "-keyfile") }}
{{- end }}

{{- define "vipkv.adminSecret" -}}
{{ .Values.secrets.admin | default (print (include "vipkv.name" $) "-admin") }}
{{- end }}

{{/* The domain of the pods' names. */}}
{{- define "vipkv.domain" -}}
{{ include "vipkv.name" $ }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The clients' Service, and for when no pod is ready, the first three pods. It must not depend on replicas, or scaling would restart all pods. */}}
{{- define "vipkv.endpoints" -}}
{{ include "vipkv.name" $ }}.{{ .Release.Namespace }}.svc:7400
{{- range until 3 }},{{ include "vipkv.name" $ }}-{{ . }}.{{ include "vipkv.domain" $ }}:7400{{ end }}
{{- end }}

{{/* The flags of each `vipkv kubernetes` command, as items of a list. */}}
{{- define "vipkv.releaseFlags" -}}
- --release={{ include "vipkv.name" $ }}
- --admin-secret={{ include "vipkv.adminSecret" . }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "vipkv.pod" -}}
# A Service named vipkv would set variables that begin with VIPKV_.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "vipkv.container" -}}
image: {{ print .Values.image.repository ":" .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A service account with a role. It takes root, name, annotations and rules. */}}
{{- define "vipkv.account" -}}
{{- $metadata := dict "name" .name "namespace" .root.Release.Namespace "annotations" .annotations "labels" (include "vipkv.labels" .root | fromYaml) }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{ toYaml $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toYaml $metadata | nindent 2 }}
rules: {{ .rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toYaml $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .name }}}
subjects:
  - {kind: ServiceAccount, name: {{ .name }}, namespace: {{ .root.Release.Namespace | quote }}}
{{- end }}
