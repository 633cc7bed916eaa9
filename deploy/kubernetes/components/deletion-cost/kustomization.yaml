# Lets the scaler mark drained pods before it scales a Deployment down, so that Kubernetes deletes those and not pods
# with calls in flight. An admission policy limits the scaler to this one annotation. All overlays include this
# component, and including it again has no effect. Requires Kubernetes 1.30.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [absent, permission]
