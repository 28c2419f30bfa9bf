# Pods without lasting names share one volume. `app` stands for your image, which runs replica.js and has `flock`.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: app }
spec: { accessModes: [ReadWriteMany], resources: { requests: { storage: 40Gi } } }
---
# Only the replicas can reach the peer port. Check that your network plugin enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: app }
spec:
  podSelector: { matchLabels: { app: app } }
  ingress:
    - { from: [{ podSelector: { matchLabels: { app: app } } }], ports: [{ port: 7301 }] }
    - { ports: [{ port: 8080 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: app }
spec:
  replicas: 3 # Further pods join as learners.
  # An old pod stops only when a new one is ready to take its vote.
  strategy: { rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } }
  selector: { matchLabels: { app: app } }
  template:
    metadata: { labels: { app: app } }
    spec:
      terminationGracePeriodSeconds: 180 # A replica stays while others finish their jobs.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532 # Some shared volumes, such as NFS, ignore this: make them writable for this user.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: app
          image: app
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          env:
            - { name: PEER_LISTEN, value: '[::]:7301' }
            - { name: TRUSTED_NETWORK, value: 'true' } # This relies on the network policy above.
            - { name: DATA_DIR, value: /data }
            - { name: HOST, value: '::' }
            - { name: PORT, value: '8080' }
          readinessProbe: { httpGet: { path: /ready, port: 8080 }, timeoutSeconds: 2 }
          volumeMounts: [{ name: data, mountPath: /data }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: app } }]
