# An app with its Dapr component; see docs/dapr.md. Build the image as compose.yaml describes.
# The pod meets the "restricted" Pod Security Standard. For the injected sidecar to meet it too, install Dapr with the
# Helm value dapr_sidecar_injector.sidecarDropALLCapabilities=true.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  selector:
    matchLabels: { app: shop }
  template:
    metadata:
      # cordwood-client admits the pod through the network policy of ../kubernetes.
      labels: { app: shop, cordwood-client: 'true' }
      annotations:
        dapr.io/enabled: 'true'
        dapr.io/app-id: shop
        dapr.io/app-port: '3000'
        # The component's container. If the sidecar starts first, it exits, and Kubernetes restarts it.
        dapr.io/pluggable-components: component
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: shop
          image: shop
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
        - name: component
          image: cordwood:0.15.0
          args:
            [
              dapr,
              --addr,
              'cordwood:12380',
              --ca,
              /etc/cordwood/ca.crt,
              --token-file,
              /etc/cordwood/app.token,
            ]
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          volumeMounts: [{ name: cordwood, mountPath: /etc/cordwood, readOnly: true }]
      # kubectl create secret generic shop-cordwood --from-file=certs/ca/ca.crt --from-file=app.token
      volumes: [{ name: cordwood, secret: { secretName: shop-cordwood, defaultMode: 0440 } }]
