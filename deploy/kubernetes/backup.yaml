# A backup every five minutes. Set the image, and create the secret vipkv-backup first. See docs/operate/backup.md.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: vipkv-backup
  labels: {app.kubernetes.io/name: vipkv-backup}
spec:
  schedule: "*/5 * * * *"
  # During a long full backup, the running pod makes the incremental backups itself.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          labels: {app.kubernetes.io/name: vipkv-backup}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 7400
            runAsGroup: 7400
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: vipkv:latest
              imagePullPolicy: IfNotPresent
              args: [backup, run, "--to=$(DESTINATION)", "--endpoints=vipkv:7400"]
              # DESTINATION, VIPKV_CREDENTIAL, and the variables of S3.
              envFrom:
                - secretRef: {name: vipkv-backup}
              resources:
                requests: {cpu: 250m, memory: 512Mi}
                limits: {memory: 512Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
