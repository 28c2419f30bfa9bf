# The nodes upload the backup continuously. Once a week, this job reads the whole backup, and fails if an object is
# missing or altered, or if the nodes have stopped uploading.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: cordwood-backup-check
spec:
  schedule: '17 3 * * 0'
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      template:
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: check
              image: cordwood
              args: [inspect, '$(CORDWOOD_BACKUP_TO)', --verify, --max-age, 1h]
              envFrom:
                - secretRef: { name: cordwood-backup }
              resources:
                requests: { cpu: 100m, memory: 512Mi }
                limits: { memory: 512Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backup-key, mountPath: /etc/cordwood/backup, readOnly: true }
          volumes:
            - {
                name: backup-key,
                secret: { secretName: cordwood-backup-key, optional: true, defaultMode: 0440 },
              }
