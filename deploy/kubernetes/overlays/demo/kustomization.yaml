# Everything in one namespace, which the demo functions of SlimFaas for .NET also use:
# kubectl apply -k deploy/kubernetes/overlays/demo
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: slimfaas-demo
resources:
  - namespace.yaml
  - nodeport.yaml
  - ../../base
components: [../../components/jobs, ../../components/deletion-cost]
images:
  - {name: slimfaas/edge, newTag: dev}
  - {name: slimfaas/queue, newTag: dev}
  - {name: slimfaas/scaler, newTag: dev}
# The setup Job's name includes the version, because a Job is immutable and a new version may add secrets.
replacements:
  - source: {kind: Deployment, name: slimfaas-scaler, fieldPath: spec.template.spec.containers.0.image, options: {delimiter: ":", index: 1}}
    targets:
      - select: {kind: Job, name: slimfaas-certs-dev}
        fieldPaths: [metadata.name]
        options: {delimiter: "-", index: 2}
