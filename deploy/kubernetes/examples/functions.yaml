# Functions to try an installation with, of our demo image: kubectl apply -f deploy/kubernetes/examples/functions.yaml
# replicas are left out, as docs/operations/kubernetes.md advises: new ones are awake, and sleep after their time.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
  namespace: slimfaas-demo
  annotations: # here and not on the pod template, so that a change restarts no pod
    SlimFaas/Scale: '{"ReplicaMax": 5, "Target": {"Concurrency": 4}}' # a pod for each four calls that are open at one time
spec:
  selector: {matchLabels: {app: hello}}
  template:
    metadata:
      labels: {app: hello}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/ReplicasMin: "0"
        SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"
    spec:
      automountServiceAccountToken: false
      containers:
        - name: demo
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}}
---
# Private: 404 from outside.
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
# Three that hear the event "news", in every replica.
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
