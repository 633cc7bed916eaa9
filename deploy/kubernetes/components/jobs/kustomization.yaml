# Optional: lets the scaler run jobs (docs/guides/jobs.md). Permission to create Jobs allows running any pod, so an
# admission policy restricts them. Included in the overlay "demo". Requires Kubernetes 1.30.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [permission.yaml, policy.yaml]
