{{- $release := include "vipkv.name" $ }}
{{- $namespace := .Release.Namespace }}
{{- $v := .Values }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,38}$" $release) }}
{{- fail "the release's name, or fullnameOverride, must begin with a letter, and have at most 39 letters, digits and hyphens" }}
{{- end }}
{{- if has $release (list "y" "n" "yes" "no" "on" "off" "true" "false" "null") }}
{{- fail "the release's name, or fullnameOverride, must not be a word of YAML, such as on or no" }}
{{- end }}

{{- /* The pods outside all pools are the pool without a name. */}}
{{- range $pool, $own := merge (dict "" (dict "replicas" $v.replicas)) $v.pools }}
{{- $name := list $release $pool | compact | join "-" }}
{{- if gt (len $name) 52 }}
{{- fail (printf "the name of the StatefulSet %s has more than 52 characters: shorten the pool's name" $name) }}
{{- end }}
{{- $p := mergeOverwrite (pick $v "resources" "storage" "nodeSelector" "tolerations" "locality" | deepCopy) $own }}
{{- $selector := include "vipkv.selector" $ | fromYaml | merge (dict "app.kubernetes.io/component" (list "node" $pool | compact | join "-")) }}
{{- $locality := merge (dict) $p.locality (dict "region" "$(REGION)" "zone" "$(ZONE)") }}
{{- if $pool }}{{ $_ := set $locality "pool" $pool }}{{ end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ $namespace | quote }}
  labels: {{ include "vipkv.labels" $ | nindent 4 }}
spec:
  serviceName: {{ $release }}-nodes
  replicas: {{ $p.replicas }}
  # Otherwise a cold start waits for the first pod, which waits for a majority. A rollout then ignores unready pods with
  # lower ordinals, so the hook "prepare" and preStop look at them.
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ $v.updateStrategy }}}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ toJson $selector }}
      annotations:
        kubectl.kubernetes.io/default-container: vipkv
        {{- with $v.vault.services }}
        checksum/key-services: {{ toJson . | sha256sum | quote }}
        {{- end }}
        {{- if $v.prometheus.annotations }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "7402"
        {{- end }}
        {{- with $v.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "vipkv.pod" $ | nindent 6 }}
      serviceAccountName: {{ $release }}
      terminationGracePeriodSeconds: {{ int $v.terminationGracePeriodSeconds }}
      nodeSelector: {{ toJson $p.nodeSelector }}
      tolerations: {{ toJson $p.tolerations }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "vipkv.selector" $ | fromYaml)) }}
          {{- if eq $v.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ eq $v.zones.spread "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
          labelSelector:
            matchLabels: {{ toJson $selector }}
      containers:
        - name: vipkv
          {{- include "vipkv.container" $ | nindent 10 }}
          args:
            - kubernetes
            - start
            {{- include "vipkv.releaseFlags" $ | nindent 12 }}
            - --data={{ $v.dataDirectory }}
            - --keyfile=/etc/vipkv/keyfile/keyfile
            - --listen=:7400
            - --listen-peer=:7401
            - --listen-http=:7402
            {{- if $v.http.enabled }}
            - --listen-api=:7403
            {{- range $v.http.corsOrigins }}
            - {{ print "--cors-origin=" . | quote }}
            {{- end }}
            {{- else if $v.http.corsOrigins }}
            {{- fail "http.corsOrigins needs http.enabled" }}
            {{- end }}
            - --advertise=$(POD).{{ include "vipkv.domain" $ }}:7400
            - --advertise-peer=$(POD).{{ include "vipkv.domain" $ }}:7401
            - --advertise-http=$(POD).{{ include "vipkv.domain" $ }}:7402
            {{- range list $release (print "$(POD)." $release "-nodes") (and $pool (print $release "-pool-" $pool)) | compact }}
            - --names={{ . }},{{ . }}.{{ $namespace }},{{ . }}.{{ $namespace }}.svc,{{ . }}.{{ $namespace }}.svc.{{ $v.clusterDomain }}
            {{- end }}
            - {{ concat (list "localhost" "127.0.0.1") $v.names | join "," | print "--names=" | quote }}
            {{- range $key, $value := $locality }}
            - {{ print "--locality=" $key "=" $value | quote }}
            {{- end }}
            {{- if $v.vault.services }}
            - --key-services=/etc/vipkv/vault/key-services.yaml
            {{- end }}
            {{- range $key, $value := $v.settings }}
            {{- /* toJson prints a large number without an exponent. */}}
            - {{ print "--set=" $key "=" (kindIs "string" $value | ternary $value (toJson $value)) | quote }}
            {{- end }}
            - --log-level={{ $v.logLevel }}
            {{- range $v.extraArgs }}
            - {{ quote . }}
            {{- end }}
          # Commands such as vipkv debug bundle write to the current directory.
          workingDir: /tmp
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # On a busy machine, the pod gets only its request. So the node's capacity follows that.
            - name: VIPKV_CPU_REQUEST_MILLIS
              valueFrom: {resourceFieldRef: {resource: requests.cpu, divisor: 1m}}
            # Kubernetes copies these labels from the pod's machine, by default from version 1.35 on.
            - name: REGION
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/region']"}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- /* The main Service may lead only to the shared pods. A pool must be able to stop and join pods without them. */}}
            {{- $endpoints := include "vipkv.endpoints" $ }}
            {{- if $pool }}
            {{- range until 3 }}
            {{- $endpoints = printf "%s,%s-%d.%s:7400" $endpoints $name . (include "vipkv.domain" $) }}
            {{- end }}
            {{- end }}
            - {name: VIPKV_ENDPOINTS, value: {{ quote $endpoints }}}
            # For kubectl exec. It gives no more access than the keyfile does.
            - {name: VIPKV_CREDENTIAL, value: "@/etc/vipkv/admin/credential"}
            {{- with $v.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7400}
            - {name: peer, containerPort: 7401}
            - {name: http, containerPort: 7402}
            {{- if $v.http.enabled }}
            - {name: api, containerPort: 7403}
            {{- end }}
          # /readyz needs a majority. As a liveness probe, it would restart the survivors of an outage.
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          # /votez also needs the others to reach this node, and its replicas to be up to date. It stays 200 when a peer dies.
          readinessProbe:
            httpGet: {path: /votez, port: http}
            periodSeconds: 1
            timeoutSeconds: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - vipkv
                  - kubernetes
                  - await-stop
                  {{- include "vipkv.releaseFlags" $ | nindent 18 }}
                  - --data={{ $v.dataDirectory }}
                  # The rest of the grace period is for the node to hand over its leaders.
                  - --wait={{ sub (int $v.terminationGracePeriodSeconds) 20 }}s
          resources: {{ toJson $p.resources }}
          volumeMounts:
            # The volume holds the data directory and, beside it, the identity directory.
            - {name: data, mountPath: /var/lib/vipkv}
            - {name: keyfile, mountPath: /etc/vipkv/keyfile, readOnly: true}
            - {name: admin, mountPath: /etc/vipkv/admin, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $v.vault.services }}
            - {name: vault, mountPath: /etc/vipkv/vault, readOnly: true}
            {{- end }}
            {{- with $v.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with $v.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - {name: tmp, emptyDir: {sizeLimit: 256Mi}}
        # 288 is the mode 0440.
        - name: keyfile
          secret: {secretName: {{ include "vipkv.keyfileSecret" $ | quote }}, defaultMode: 288}
        - name: admin
          secret: {secretName: {{ include "vipkv.adminSecret" $ | quote }}, defaultMode: 288, optional: true}
        {{- if $v.vault.services }}
        - name: vault
          projected:
            defaultMode: 288
            sources:
              - configMap: {name: {{ $release }}-key-services}
              {{- with $v.vault.secret }}
              - secret: {name: {{ quote . }}, optional: true}
              {{- end }}
        {{- end }}
        {{- with $v.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        # The claims get the label app.kubernetes.io/instance, by which Argo CD may take them for leftovers.
        annotations: {argocd.argoproj.io/sync-options: "Prune=false,Delete=false"}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $p.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $p.storage.size }}}
{{- end }}
