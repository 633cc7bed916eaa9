# SlimFaas in slimfaas-system, functions in any namespace: kubectl apply -k deploy/kubernetes/overlays/production
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: slimfaas-system
resources:
  - namespace.yaml
  - functions.yaml
  - autoscaler.yaml
  - ../../base
# Admission policies: on Kubernetes before 1.30 leave this line out.
components: [../../components/scale-policy, ../../components/deletion-cost-everywhere]
images:
  - {name: slimfaas/edge, newTag: dev}
  - {name: slimfaas/queue, newTag: dev}
  - {name: slimfaas/scaler, newTag: dev}
patches:
  # Require a different Kubernetes node for each queue node.
  - target: {kind: StatefulSet, name: slimfaas-queue}
    patch: |
      - op: replace
        path: /spec/template/spec/affinity/podAntiAffinity
        value:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}}
  # Functions in every namespace; the component selected-namespaces restricts that (docs/operations/kubernetes.md).
  - target: {kind: Deployment, name: slimfaas-scaler}
    patch: |
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: SCALER_NAMESPACES, value: "*"}
  # The autoscaler owns the number of edges.
  - target: {kind: Deployment, name: slimfaas-edge}
    patch: |
      - op: remove
        path: /spec/replicas
# The setup Job's name includes the version, because a Job is immutable and a new version may add secrets.
replacements:
  - source: {kind: Deployment, name: slimfaas-scaler, fieldPath: spec.template.spec.containers.0.image, options: {delimiter: ":", index: 1}}
    targets:
      - select: {kind: Job, name: slimfaas-certs-dev}
        fieldPaths: [metadata.name]
        options: {delimiter: "-", index: 2}
