# The preview of a pull request, with a database, and a small SlimFaas that watches only its namespace.
# Give the cluster the images of SlimFaas first (docs/getting-started/kubernetes.md).
#   kubectl apply -k ., then curl -H 'Host: pr-42.example.com' http://NODE:30042/
# If a SlimFaas already watches all namespaces, apply only the preview: kubectl apply -k app
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [app, slimfaas, access.yaml]
