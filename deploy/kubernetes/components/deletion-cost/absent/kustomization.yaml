# Removes the component's objects if they are already included, because kustomize rejects duplicate objects.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target:
      name: ^slimfaas-deletion-cost$
      kind: ^(Role|RoleBinding|ValidatingAdmissionPolicy|ValidatingAdmissionPolicyBinding)$
    patch: |
      $patch: delete
      kind: any
      metadata: {name: any}
