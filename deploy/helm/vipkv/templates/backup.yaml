{{- $b := .Values.backup }}
{{- $jobs := dict }}
{{- if $b.enabled }}
{{- $args := concat (list "backup" "run" (print "--to=" $b.destination) (print "--endpoints=" (include "vipkv.endpoints" .))) $b.args }}
{{- $_ := set $jobs "backup" (dict "schedule" $b.schedule "secret" $b.secret "account" $b.serviceAccountName "retries" 2 "args" $args) }}
{{- end }}
{{- if $b.prune.keep }}
{{- $args := list "backup" "prune" (print "--from=" $b.destination) (print "--keep=" $b.prune.keep) }}
{{- $account := $b.prune.serviceAccountName | default $b.serviceAccountName }}
{{- $_ := set $jobs "backup-prune" (dict "schedule" $b.prune.schedule "secret" ($b.prune.secret | default $b.secret) "account" $account "retries" 0 "args" (concat $args ($b.prune.args | default list))) }}
{{- end }}
{{- if and $jobs (not (or (hasPrefix "s3://" $b.destination) (and $b.volumeClaim (regexMatch "^dir:/backups(/|$)" $b.destination)))) }}
{{- fail "backup.destination must be s3://BUCKET/PREFIX, or dir:/backups together with backup.volumeClaim" }}
{{- end }}
{{- $mounts := $b.extraVolumeMounts | default list }}
{{- $volumes := $b.extraVolumes | default list }}
{{- with $b.volumeClaim }}
{{- $mounts = prepend $mounts (dict "name" "backups" "mountPath" "/backups") }}
{{- $volumes = prepend $volumes (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .)) }}
{{- end }}

{{- range $name, $job := $jobs }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "vipkv.name" $ }}-{{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{ include "vipkv.labels" $ | nindent 4 }}
spec:
  schedule: {{ quote $job.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: {{ $job.retries }}
      template:
        metadata:
          labels: {app.kubernetes.io/name: vipkv-{{ $name }}, app.kubernetes.io/instance: {{ include "vipkv.name" $ }}}
          {{- with $b.podAnnotations }}
          annotations: {{ toJson . }}
          {{- end }}
        spec:
          {{- include "vipkv.pod" $ | nindent 10 }}
          restartPolicy: Never
          {{- with $job.account }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          automountServiceAccountToken: false
          nodeSelector: {{ toJson $.Values.nodeSelector }}
          tolerations: {{ toJson $.Values.tolerations }}
          containers:
            - name: {{ $name }}
              {{- include "vipkv.container" $ | nindent 14 }}
              args: {{ toJson $job.args }}
              {{- if eq $name "backup" }}
              env:
                - name: VIPKV_CREDENTIAL
                  valueFrom: {secretKeyRef: {name: {{ include "vipkv.adminSecret" $ | quote }}, key: backup-credential}}
              {{- end }}
              {{- with $job.secret }}
              envFrom:
                - secretRef: {name: {{ quote . }}}
              {{- end }}
              resources: {{ toJson $b.resources }}
              {{- with $mounts }}
              volumeMounts: {{ toJson . }}
              {{- end }}
          {{- with $volumes }}
          volumes: {{ toJson . }}
          {{- end }}
{{- end }}
