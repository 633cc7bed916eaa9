# Optional: routes existing Services through the edges (docs/guides/kubernetes-services.md). It reserves edge ports for
# them and lets the scaler read EndpointSlices. Writing them takes a RoleBinding in each namespace that opts in.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [permission.yaml]
patches:
  # The next two patches must name the same ports.
  - target: {kind: Deployment, name: slimfaas-scaler}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: SCALER_SERVICE_PORTS, value: 21000-21999}}
  - target: {kind: NetworkPolicy, name: slimfaas-edge}
    patch: |
      - {op: add, path: /spec/ingress/-, value: {ports: [{port: 21000, endPort: 21999}]}}
  - target: {kind: "^(Cluster)?Role$", name: "^slimfaas-(scaler|functions)$"}
    patch: |
      - {op: add, path: /rules/-, value: {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}}
