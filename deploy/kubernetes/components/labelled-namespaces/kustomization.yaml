# Restricts scaling to namespaces with the label slimfaas.io/functions=true. Requires the component scale-policy, which
# the overlay "production" includes.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [binding.yaml]
