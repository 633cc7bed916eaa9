# Every value that the chart of e8beddc9 has. objects.yaml is what that chart rendered from them.
registry: registry.example.com/slimfaas
tag: 1.2.3
imagePullSecrets: [{name: my-registry}]
nodeSelector: {kubernetes.io/arch: arm64}
edge:
  replicas: 4
  autoscaled: false
  env: [{name: EDGE_IDLE_TIMEOUT, value: 600s}]
  resources: {limits: {memory: 1Gi}}
queue:
  storage: 50Gi
  env: [{name: QUEUE_ELECTION_TIMEOUT, value: 2s}]
  resources: {requests: {cpu: "1"}}
scaler:
  replicas: 3
  env: [{name: SCALER_NAMESPACES, value: "a,b"}]
  resources: {limits: {memory: 512Mi}}
jobs: true
deletionCost: true
nodePort: 30021
ingress:
  enabled: true
  className: nginx
  annotations: {example.com/a: b}
  hosts: [functions.example.com]
  tls: [{secretName: functions-tls, hosts: [functions.example.com]}]
