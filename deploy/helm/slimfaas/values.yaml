# Registry of the images <registry>/edge, <registry>/queue and <registry>/scaler.
registry: slimfaas
# Image tag. If empty, the chart's appVersion.
tag: ""
# Pull Secrets for a private registry, in the release's namespace: [{name: my-registry}]
imagePullSecrets: []

# The namespaces whose workloads can be functions: [shop, blog], or ["*"] for all. Empty: the release's namespace.
# The chart grants the scaler its permissions there, so the namespaces must exist.
watchNamespaces: []
# With several namespaces, the one that a webhook's short name means, such as production. Such a name then
# reaches no other namespace, apart from the release's.
defaultNamespace: ""

# These apply to all pods, including the Jobs. edge, queue and scaler have the same values: their labels and annotations are
# added to these, and their other values replace these.
nodeSelector: {}
tolerations: []
# A podAntiAffinity here replaces podAntiAffinityPreset.
affinity: {}
# Not for the Jobs. A constraint without labelSelector selects the pods of its own component.
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# Fields that replace those of the chart's security contexts, one by one. null removes a field. By default, pods run as user and
# group 65532, and containers have a read-only root file system and no capabilities.
podSecurityContext: {}
securityContext: {}

edge:
  replicas: 2
  # Set to true if your own autoscaler sets the number of edges.
  autoscaled: false
  # A HorizontalPodAutoscaler for the edges. The default target is 700m of CPU per edge.
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 20
    # Target as a percentage of the CPU request instead. 0 disables it.
    targetCPUUtilizationPercentage: 0
    # Metrics in the format of autoscaling/v2, which replace the CPU target.
    metrics: []
    # How fast to scale, in the format of autoscaling/v2.
    behavior: {}
  # API key files (docs/operations/security.md) from Secrets in the release's namespace. key is the file's name in the
  # Secret.
  # Jobs cannot mount a Secret whose name starts with "slimfaas-".
  apiKeys:
    existingSecret: ""
    key: keys
  operatorKeys:
    existingSecret: ""
    key: keys
  # A Secret of type kubernetes.io/tls. Port 5000 then accepts only TLS, so pods call
  # http://slimfaas-internal.NAMESPACE:5001 instead. Leave it empty if an Ingress terminates TLS.
  tls:
    existingSecret: ""
  # The ports that functions may claim with SlimFaas/Listen, which are also opened in the NetworkPolicy: "20000-20999,5432"
  listenPorts: ""
  # Settings (docs/configuration.md), which take precedence over the chart's own: [{name: EDGE_IDLE_TIMEOUT, value: 600s}]
  env: []
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 512Mi}
  # Keep this above EDGE_DRAIN_DELAY (5s) plus twice EDGE_DRAIN (125s) plus 5 seconds.
  terminationGracePeriodSeconds: 270
  extraVolumes: []
  extraVolumeMounts: []
  # soft: prefer different nodes for these pods; hard: require them.
  podAntiAffinityPreset: soft
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  podSecurityContext: {}
  securityContext: {}
  # Pins the image, whatever its tag is: "sha256:…"
  digest: ""

queue:
  # 1, 3 or 5. To change this in an existing installation, follow "Grow and shrink the queue" in
  # docs/operations/kubernetes-maintenance.md.
  replicas: 3
  # If true, a node with an empty volume waits for `queue add` instead of bootstrapping a cluster. Leave it false for a
  # first installation.
  join: false
  # Kubernetes does not allow changing the size or the class after the installation. Empty: the default class; "-": no class.
  storage: 10Gi
  storageClass: ""
  env: []
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 1536Mi}
  # A stopping node keeps voting while the others need it for a majority, until 15 s before the end of this period.
  terminationGracePeriodSeconds: 60
  extraVolumes: []
  extraVolumeMounts: []
  # soft: prefer different nodes for these pods; hard: require them.
  podAntiAffinityPreset: soft
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  podSecurityContext: {}
  securityContext: {}
  # Pins the image, whatever its tag is: "sha256:…"
  digest: ""

scaler:
  replicas: 2
  env: []
  resources:
    requests: {cpu: 100m, memory: 48Mi}
    limits: {memory: 256Mi}
  terminationGracePeriodSeconds: 30
  extraVolumes: []
  extraVolumeMounts: []
  # soft: prefer different nodes for these pods; hard: require them.
  podAntiAffinityPreset: soft
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  podSecurityContext: {}
  securityContext: {}
  # Pins the image, whatever its tag is: "sha256:…"
  digest: ""

# Allow the scaler to run jobs (docs/guides/jobs.md) in the watched namespaces, within the limits of an admission
# policy.
jobs: false
# The service accounts that jobs may use besides "default", by namespace: {shop: [backup, migrate]}
jobServiceAccounts: {}

# Route existing Services through the edges (docs/guides/kubernetes-services.md).
routedServices:
  # If true, any watched namespace can opt in with a RoleBinding to the ClusterRole slimfaas-services.<release namespace>.
  # The namespaces listed below are routed regardless.
  enabled: false
  # The watched namespaces in which the scaler may write EndpointSlices: [shop]. It can then divert every Service there.
  namespaces: []
  # The edge ports to allocate, one for each port of a Service. They are opened in the edges' NetworkPolicy.
  ports: 21000-21999

# Allow the scaler to set pod deletion costs, so that a scale-down never deletes a pod with calls in flight.
# It has no effect before Kubernetes 1.30.
deletionCost: true

# An admission policy that limits where the scaler may scale. It needs Kubernetes 1.30.
scalePolicy:
  # With watchNamespaces ["*"], it excludes kube-system, kube-public and kube-node-lease.
  enabled: true
  # If true, the scaler may scale only in namespaces with the label slimfaas.io/functions=true.
  labelledNamespaces: false

# `helm uninstall` first wakes every function that is not paused, because nothing wakes them afterwards.
uninstallHook:
  enabled: true
  # How long to wait for the functions. Keep this below the --timeout of `helm uninstall`, by default 300 s.
  timeoutSeconds: 90
  # The hook points routed Services at their pods, but closes those whose workloads restrict access or have invalid
  # annotations. If true, it opens those too, and only your NetworkPolicies protect them.
  openRestrictedServices: false
  # If true, the hook is a PreDelete hook of Argo CD. Never set it with `helm template | kubectl apply`, which would run it at once.
  argoCD: false
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {cpu: 100m, memory: 128Mi}

# The Job that creates the internal certificates, and the CronJob that renews them.
certsJob:
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {cpu: 100m, memory: 64Mi}

# The Service "slimfaas", with port 5000 for callers and port 5003 for workers.
service:
  # Behind a load balancer, also raise EDGE_DRAIN_DELAY (docs/operations/scale-the-edges.md).
  type: ClusterIP
  annotations: {}
  # For NodePort and LoadBalancer. Local keeps the caller's address, on which access rules and limits depend.
  externalTrafficPolicy: Local
  loadBalancerSourceRanges: []
  # More ports, for functions with SlimFaas/Listen. Their target ports must be in edge.listenPorts: [{name: postgres, port: 5432}]
  extraPorts: []

# A fixed NodePort for port 5000, in a separate Service. 0 disables it.
nodePort: 0

# An Ingress for the edges. See docs/operations/reverse-proxy.md for the annotations that your controller needs, and for
# the proxies that the edges must trust.
ingress:
  enabled: false
  className: ""
  annotations: {}
  # Host names to route to SlimFaas: [functions.example.com]. If empty, all host names.
  hosts: []
  # [{secretName: functions-tls, hosts: [functions.example.com]}]
  tls: []

# A PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  interval: 15s
  # The labels by which your Prometheus selects PodMonitors: {release: kube-prometheus-stack}
  labels: {}

# If true, cert-manager issues the certificates for internal connections.
certManager:
  enabled: false
