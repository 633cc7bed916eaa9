apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: slimfaas-demo
resources: [deploy/kubernetes/overlays/demo]
components: [deploy/kubernetes/components/deletion-cost]
images:
  - {name: slimfaas/edge, newName: registry.example.com/slimfaas/edge, newTag: your-tag}
  - {name: slimfaas/queue, newName: registry.example.com/slimfaas/queue, newTag: your-tag}
  - {name: slimfaas/scaler, newName: registry.example.com/slimfaas/scaler, newTag: your-tag}
patches:
  - target: {kind: Deployment, name: slimfaas-edge}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: EDGE_TRUSTED_PROXIES, value: 10.0.0.0/8}}
replacements: # the first-run Job carries the tag in its name, as a Job cannot be changed
  - source: {kind: Deployment, name: slimfaas-scaler, fieldPath: spec.template.spec.containers.0.image, options: {delimiter: ":", index: 1}} # 2 after a registry with a port
    targets: [{select: {kind: Job, name: slimfaas-certs-dev}, fieldPaths: [metadata.name], options: {delimiter: "-", index: 2}}]
