# Deletes old backups daily. It is suspended: set the image, create the secret vipkv-backup-prune with KEEP, such as 30d,
# and then set suspend to false. See docs/operate/backup.md.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: vipkv-backup-prune
  labels: {app.kubernetes.io/name: vipkv-backup-prune}
spec:
  schedule: "2 3 * * *"
  suspend: true
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels: {app.kubernetes.io/name: vipkv-backup-prune}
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
            - name: prune
              image: vipkv:latest
              imagePullPolicy: IfNotPresent
              args: [backup, prune, "--from=$(DESTINATION)", "--keep=$(KEEP)"]
              # DESTINATION, KEEP, and the variables of S3, with credentials that may delete.
              envFrom:
                - secretRef: {name: vipkv-backup-prune}
              resources:
                requests: {cpu: 250m, memory: 512Mi}
                limits: {memory: 512Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
