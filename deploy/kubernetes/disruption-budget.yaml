# When Kubernetes nodes are drained, only one Cordwood pod is evicted at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cordwood
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app.kubernetes.io/name: cordwood }
