# Optional: lets the scaler run jobs (docs/guides/jobs.md). Whoever may create Jobs may run any pod, so an admission policy says which. Part of the
# overlay "demo". Needs Kubernetes 1.30.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [permission.yaml, policy.yaml]
