# One instance of each program, for a small machine: kubectl apply -k deploy/kubernetes/overlays/single-node
# A single-node queue keeps its data across restarts, but loses all of it if its volume is lost.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: slimfaas
resources:
  - namespace.yaml
  - nodeport.yaml
  - ../../base
# An admission policy: on Kubernetes before 1.30 leave this line out.
components: [../../components/deletion-cost]
images:
  - {name: slimfaas/edge, newTag: dev}
  - {name: slimfaas/queue, newTag: dev}
  - {name: slimfaas/scaler, newTag: dev}
patches:
  - target: {kind: StatefulSet, name: slimfaas-queue}
    patch: |
      - op: replace
        path: /spec/replicas
        value: 1
      - op: replace
        path: /spec/template/spec/containers/0/env/1
        value: {name: QUEUE_MEMBERS, value: "slimfaas-queue-0=slimfaas-queue-0.slimfaas-queue:3262:3263:6222"}
  - target: {kind: Deployment, name: slimfaas-scaler}
    patch: |
      - op: replace
        path: /spec/replicas
        value: 1
      - op: replace
        path: /spec/template/spec/containers/0/env/5
        value: {name: SCALER_QUEUE_API, value: "https://slimfaas-queue-0.slimfaas-queue:3263"}
      - op: replace
        path: /spec/template/spec/containers/0/env/6
        value: {name: SCALER_BUS_URLS, value: "tls://slimfaas-queue-0.slimfaas-queue:4222"}
  - target: {kind: Deployment, name: slimfaas-edge}
    patch: |
      - op: replace
        path: /spec/replicas
        value: 1
      - op: replace
        path: /spec/template/spec/containers/0/env/1
        value: {name: EDGE_QUEUE_API, value: "https://slimfaas-queue-0.slimfaas-queue:3263"}
      - op: replace
        path: /spec/template/spec/containers/0/env/2
        value: {name: EDGE_BUS_URLS, value: "tls://slimfaas-queue-0.slimfaas-queue:4222"}
      # Remove this before you add a second edge: edges need it to reach each other's workers.
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: EDGE_PEER_ADDRESS, value: none}
# The setup Job's name includes the version, because a Job is immutable and a new version may add secrets.
replacements:
  - source: {kind: Deployment, name: slimfaas-scaler, fieldPath: spec.template.spec.containers.0.image, options: {delimiter: ":", index: 1}}
    targets:
      - select: {kind: Job, name: slimfaas-certs-dev}
        fieldPaths: [metadata.name]
        options: {delimiter: "-", index: 2}
