# The two steps of docs/guides/kubernetes-services.md: annotate the workloads, and replace the Services' selectors.
functions: false
routed: false
idleSeconds: 600
# A change of this value rolls all workloads out.
revision: 0
# podSpec is added to the pods' spec, for nodeSelector or affinity. spec.replicas is written only if it is above 1.
frontend: {replicas: 1, podSpec: {}}
backend: {replicas: 1, podSpec: {}}
redis: {replicas: 1, podSpec: {}}
