# Lets the scaler of the overlay "production" manage the functions of one namespace. Include it once per namespace, from a
# kustomization that sets `namespace:` (docs/operations/kubernetes.md).
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [bindings.yaml]
