# Only Cordwood nodes can reach the peer port.
# Prometheus and pods with the label cordwood-client: "true" can reach the client port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: cordwood
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: cordwood }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: { matchLabels: { app.kubernetes.io/name: cordwood } }
      ports: [{ port: peers }, { port: clients }]
    - from:
        - podSelector: { matchLabels: { cordwood-client: 'true' } }
        # Pods in another namespace need the label on that namespace, too. Otherwise anybody could let themselves in.
        - namespaceSelector: { matchLabels: { cordwood-client: 'true' } }
          podSelector: { matchLabels: { cordwood-client: 'true' } }
      ports: [{ port: clients }]
    # Metrics are served on the client port. Change the name if Prometheus runs in another namespace.
    - from:
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } }
          podSelector: { matchLabels: { app.kubernetes.io/name: prometheus } }
      ports: [{ port: clients }]
