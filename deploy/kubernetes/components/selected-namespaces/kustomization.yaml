# Revokes the cluster-wide permissions of the overlay "production". Grant them per namespace with ../../namespace-access, and list
# those namespaces in SCALER_NAMESPACES (docs/operations/kubernetes.md).
# The bindings are emptied instead of left out, because `kubectl apply` does not delete objects.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: ClusterRoleBinding, name: ^slimfaas-(functions|deletion-cost)$}
    patch: |
      - {op: replace, path: /subjects, value: []}
