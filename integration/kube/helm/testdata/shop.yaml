# A three-tier application with short names in DependsOn, and a function in a second namespace.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: frontend
  namespace: shop
  annotations:
    SlimFaas/Function: "true"
    SlimFaas/TimeoutSecondBeforeSetReplicasMin: "15"
    SlimFaas/DependsOn: backend
    SlimFaas/RequireKey: "true"
spec:
  replicas: 0
  selector: {matchLabels: {app: frontend}}
  template:
    metadata: {labels: {app: frontend}}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: app
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: backend
  namespace: shop
  annotations:
    SlimFaas/Function: "true"
    SlimFaas/TimeoutSecondBeforeSetReplicasMin: "15"
    SlimFaas/DependsOn: database
    SlimFaas/DefaultVisibility: Private
spec:
  replicas: 0
  selector: {matchLabels: {app: backend}}
  template:
    metadata: {labels: {app: backend}}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: app
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: database
  namespace: shop
  annotations:
    SlimFaas/Function: "true"
    SlimFaas/TimeoutSecondBeforeSetReplicasMin: "15"
    SlimFaas/DefaultVisibility: Private
spec:
  replicas: 0
  selector: {matchLabels: {app: database}}
  template:
    metadata: {labels: {app: database}}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: app
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: blog
  namespace: blog
  annotations:
    SlimFaas/Function: "true"
    SlimFaas/TimeoutSecondBeforeSetReplicasMin: "15"
    SlimFaas/ReplicasAtStart: "2"
spec:
  replicas: 0
  selector: {matchLabels: {app: blog}}
  template:
    metadata: {labels: {app: blog}}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: app
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
