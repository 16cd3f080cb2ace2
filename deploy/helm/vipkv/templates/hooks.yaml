{{- define "vipkv.hookRules" -}}
- {apiGroups: [""], resources: [secrets], resourceNames: [{{ include "vipkv.adminSecret" . | quote }}], verbs: [get, patch]}
- {apiGroups: [""], resources: [secrets], resourceNames: [{{ include "vipkv.keyfileSecret" . | quote }}], verbs: [get]}
- {apiGroups: [""], resources: [secrets], verbs: [create]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, delete]}
- {apiGroups: [apps], resources: [statefulsets], verbs: [list]}
{{- end }}

{{- /* The hooks' account exists only while they run. */}}
{{- $account := print (include "vipkv.name" $) "-hooks" }}
{{- $hooks := dict "prepare" "pre-install,pre-upgrade,pre-rollback" "finish" "post-upgrade,post-rollback" }}
{{- $policy := "before-hook-creation,hook-succeeded" }}
{{- $annotations := dict "helm.sh/hook" (print $hooks.prepare "," $hooks.finish) "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" $policy }}
{{ include "vipkv.account" (dict "root" . "name" $account "annotations" $annotations "rules" (include "vipkv.hookRules" .)) }}

{{- range $command, $events := $hooks }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "vipkv.name" $ }}-{{ $command }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{ include "vipkv.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: {{ $policy }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {app.kubernetes.io/name: vipkv-{{ $command }}, app.kubernetes.io/instance: {{ include "vipkv.name" $ }}}
    spec:
      {{- include "vipkv.pod" $ | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $account }}
      nodeSelector: {{ toJson $.Values.nodeSelector }}
      tolerations: {{ toJson $.Values.tolerations }}
      containers:
        - name: {{ $command }}
          {{- include "vipkv.container" $ | nindent 10 }}
          args:
            - kubernetes
            - {{ $command }}
            {{- include "vipkv.releaseFlags" $ | nindent 12 }}
            - --endpoints={{ include "vipkv.endpoints" $ }}
            - --wait={{ $.Values.hookWait }}
            - --pods={{ include "vipkv.name" $ }}={{ $.Values.replicas }}
              {{- range $name, $pool := $.Values.pools }},{{ include "vipkv.name" $ }}-{{ $name }}={{ $pool.replicas }}{{ end }}
            {{- if and (eq $command "prepare") $.Values.secrets.keyfile }}
            - --keyfile-secret={{ $.Values.secrets.keyfile }}
            {{- end }}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 128Mi}
{{- end }}
