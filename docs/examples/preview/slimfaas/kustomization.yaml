# One pod of each program. It shares no object or port with the quick start, so the two can run side by side.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: slimfaas-previews
resources: [../../../../deploy/kubernetes/overlays/single-node]
components: [../../../../deploy/kubernetes/components/deletion-cost/absent]
patches:
  - target: {kind: Service, name: slimfaas-nodeport}
    patch: |
      - {op: replace, path: /spec/ports/0/nodePort, value: 30042}
  - target: {kind: Deployment, name: slimfaas-scaler}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: SCALER_NAMESPACES, value: preview-42}}
