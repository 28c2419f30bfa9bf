# kubectl apply -k deploy/kubernetes
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
  - network-policy.yaml
  - backup.yaml
labels:
  - pairs: { app.kubernetes.io/part-of: cordwood }
images:
  - name: cordwood
    newTag: 0.15.0
