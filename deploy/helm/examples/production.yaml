# Values for production. Copy this file, and create the namespaces and Secrets that it names (docs/operations/kubernetes.md).
registry: registry.example.com/slimfaas
tag: your-tag
watchNamespaces: [shop, blog]

edge:
  autoscaling: {enabled: true}
  apiKeys: {existingSecret: slimfaas-api-keys}
  operatorKeys: {existingSecret: slimfaas-operator-keys}
  tls: {existingSecret: slimfaas-public-tls}

queue:
  replicas: 3
  podAntiAffinityPreset: hard
  storage: 20Gi
