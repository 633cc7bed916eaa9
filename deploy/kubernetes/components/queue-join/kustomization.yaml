# A queue node with an empty volume waits for `queue add` instead of bootstrapping a cluster. Leave this out of a first
# installation.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: slimfaas-queue}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: QUEUE_JOIN, value: "true"}}
