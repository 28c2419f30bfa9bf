# Gives each pod a DNS name for peer connections. Nodes must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: cordwood-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: cordwood }
  ports:
    - { name: peers, port: 12379 }
    - { name: clients, port: 12380 }
---
# Routes clients to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: cordwood
spec:
  selector: { app.kubernetes.io/name: cordwood }
  ports:
    - { name: clients, port: 12380, targetPort: clients }
