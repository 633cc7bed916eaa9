# Example functions that use the demo image: kubectl apply -f deploy/kubernetes/examples/functions.yaml
# replicas is omitted, so that an apply does not reset it. A new function starts awake, and sleeps after its idle
# timeout.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
  namespace: slimfaas-demo
  annotations: # here and not on the pod template, so that a change restarts no pod
    SlimFaas/Scale: '{"ReplicaMax": 5, "Target": {"Concurrency": 4}}' # one pod per four concurrent calls
spec:
  selector: {matchLabels: {app: hello}}
  template:
    metadata:
      labels: {app: hello}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/ReplicasMin: "0"
        SlimFaas/IdleTimeout: "10"
    spec:
      automountServiceAccountToken: false
      containers:
        - name: demo
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}}
---
# Private: external callers get 404.
apiVersion: apps/v1
kind: Deployment
metadata: {name: secret, namespace: slimfaas-demo}
spec:
  selector: {matchLabels: {app: secret}}
  template:
    metadata:
      labels: {app: secret}
      annotations: {SlimFaas/Function: "true", SlimFaas/DefaultVisibility: Private}
    spec:
      automountServiceAccountToken: false
      containers:
        - name: demo
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}}
---
# Three replicas, each of which receives the event "news".
apiVersion: apps/v1
kind: Deployment
metadata: {name: reader-a, namespace: slimfaas-demo}
spec:
  selector: {matchLabels: {app: reader-a}}
  template:
    metadata:
      labels: {app: reader-a}
      annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "2", SlimFaas/SubscribeEvents: "Public:news"}
    spec:
      automountServiceAccountToken: false
      containers:
        - name: demo
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: reader-b, namespace: slimfaas-demo}
spec:
  selector: {matchLabels: {app: reader-b}}
  template:
    metadata:
      labels: {app: reader-b}
      annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1", SlimFaas/SubscribeEvents: "Public:news"}
    spec:
      automountServiceAccountToken: false
      containers:
        - name: demo
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: reader-c, namespace: slimfaas-demo}
spec:
  serviceName: reader-c
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: reader-c}}
  template:
    metadata:
      labels: {app: reader-c}
      annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "2", SlimFaas/SubscribeEvents: "Public:news"}
    spec:
      automountServiceAccountToken: false
      containers:
        - name: demo
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}}
