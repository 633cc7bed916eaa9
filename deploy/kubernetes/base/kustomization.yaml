# The objects common to all installations. Overlays add the namespace, the images and the sizes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - certs.yaml
  - queue.yaml
  - scaler.yaml
  - edge.yaml
  - network-policies.yaml
labels:
  - pairs: {app.kubernetes.io/name: slimfaas, app.kubernetes.io/part-of: slimfaas}
    includeTemplates: true
