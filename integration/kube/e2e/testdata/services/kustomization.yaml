# A small installation with the component services, beside the demo installation of the other tests.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: slimfaas-routing
resources: [../../../../../deploy/kubernetes/overlays/single-node]
components:
  - ../../../../../deploy/kubernetes/components/services
  - ../../../../../deploy/kubernetes/components/deletion-cost/absent
replicas: [{name: slimfaas-edge, count: 2}, {name: slimfaas-scaler, count: 2}]
patches:
  - target: {kind: Service, name: slimfaas-nodeport}
    patch: |
      $patch: delete
      kind: any
      metadata: {name: any}
  - target: {kind: Deployment, name: slimfaas-scaler}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: SCALER_NAMESPACES, value: three-tier}}
