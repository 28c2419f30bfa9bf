# A backup every night; the newest 14 are kept. Copy them to another place as well.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: cordwood-backup
spec:
  schedule: '17 3 * * *'
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels: { cordwood-client: 'true' }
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
            - name: backup
              image: cordwood
              args: [backup, /backups, --keep, '14', --timeout, '60000']
              env:
                - { name: CORDWOOD_ADDR, value: 'cordwood:12380' }
                # With --auth, a token with the permission "backup":
                # - { name: CORDWOOD_TOKEN_FILE, value: /etc/cordwood/token/token }
              resources:
                requests: { cpu: 100m, memory: 512Mi }
                limits: { memory: 512Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /backups }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: cordwood-backups }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: cordwood-backups
spec:
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 20Gi } }
