apiVersion: v1
kind: Service
metadata:
  name: {{ include "vipkv.name" $ }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "vipkv.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
    # For the ServiceMonitor. Argo CD may overwrite the instance label.
    vipkv/release: {{ include "vipkv.name" $ }}
spec:
  clusterIP: None
  # A node is ready only when it reaches a majority, so it needs the names of nodes that are not ready.
  publishNotReadyAddresses: true
  selector: {{ include "vipkv.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7400}
    - {name: peer, port: 7401}
    - {name: http, port: 7402}
{{- range $pool := keys (.Values.pools | default dict) | sortAlpha | concat (list "") }}
{{- $service := $.Values.service }}
{{- if $pool }}{{ $service = (index $.Values.pools $pool).service | default (dict) }}{{ end }}
---
# The endpoint for clients. Each pool has its own. The main one leads to all pods, unless exclusivePools is set.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "vipkv.name" $ }}{{ with $pool }}-pool-{{ . }}{{ end }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{ include "vipkv.labels" $ | nindent 4 }}
  annotations: {{ $service.annotations | default (dict) | toJson }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  selector:
    {{- include "vipkv.selector" $ | nindent 4 }}
    {{- if or $pool $.Values.exclusivePools }}
    app.kubernetes.io/component: {{ list "node" $pool | compact | join "-" }}
    {{- end }}
  ports:
    - {name: client, port: 7400}
    {{- if $.Values.http.enabled }}
    - {name: api, port: 7403}
    {{- end }}
{{- end }}
{{- if (.Values.link).enabled }}
---
# The endpoint for the other cluster of a pair.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "vipkv.name" $ }}-link
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "vipkv.labels" . | nindent 4 }}
  annotations: {{ .Values.link.annotations | default dict | toJson }}
spec:
  type: {{ .Values.link.type | default "LoadBalancer" }}
  {{- with .Values.link.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{ include "vipkv.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 7401}
{{- end }}
