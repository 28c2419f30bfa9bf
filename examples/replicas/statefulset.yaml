# Each pod has a name and a volume of its own. `app` stands for your image, which runs replica.js.
apiVersion: v1
kind: Service
metadata: { name: app }
spec:
  clusterIP: None
  # Pods must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: app }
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
kind: StatefulSet
metadata: { name: app }
spec:
  serviceName: app
  replicas: 3 # Further pods join as learners. Never go below the length of CLUSTER.
  # A new cluster begins only when all three have met.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: app } }
  template:
    metadata: { labels: { app: app } }
    spec:
      terminationGracePeriodSeconds: 180 # A replica stays while others finish their jobs.
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: app
          image: app
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          env:
            - { name: CLUSTER, value: 'app-0.app:7301,app-1.app:7301,app-2.app:7301' }
            - { name: PEER_LISTEN, value: '[::]:7301' }
            - { name: TRUSTED_NETWORK, value: 'true' } # This relies on the network policy above.
            - { name: DATA_DIR, value: /data }
            - { name: HOST, value: '::' }
            - { name: PORT, value: '8080' }
          readinessProbe: { httpGet: { path: /ready, port: 8080 }, timeoutSeconds: 2 }
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 10Gi } } }
