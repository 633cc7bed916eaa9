# Prevents even a compromised scaler from scaling Kubernetes' own workloads. Included in the overlay "production", where
# the scaler may scale in every namespace. Requires Kubernetes 1.30.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [policy.yaml]
