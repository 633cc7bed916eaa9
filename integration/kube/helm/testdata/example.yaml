# A function with a sidecar from which the test makes calls, a subscriber, and jobs in both namespaces.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: caller
  namespace: shop
  annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
spec:
  selector: {matchLabels: {app: caller}}
  template:
    metadata: {labels: {app: caller}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
        - name: curl
          image: curlimages/curl
          args: [-s, --retry, "100", --retry-delay, "1", --retry-all-errors, "http://127.0.0.1:8080/slow?ms=3600000"]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
  namespace: shop
  annotations: {SlimFaas/Function: "true", SlimFaas/SubscribeEvents: news}
spec:
  selector: {matchLabels: {app: hello}}
  template:
    metadata: {labels: {app: hello}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
          env: [{name: SLIMFAAS_URL, value: ADDRESS}, {name: SLIMFAAS_FUNCTION, value: hello.shop}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: reader
  namespace: blog
  annotations: {SlimFaas/Function: "true", SlimFaas/SubscribeEvents: news}
spec:
  selector: {matchLabels: {app: reader}}
  template:
    metadata: {labels: {app: reader}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: slimfaas/demo-function:dev
          ports: [{containerPort: 8080}]
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
  namespace: shop
  annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public}
spec:
  schedule: "0 0 1 1 *"
  suspend: true
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: job, image: "slimfaas/demo-function:dev", command: [/demo-function]}]
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
  namespace: blog
  annotations: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public}
spec:
  schedule: "0 0 1 1 *"
  suspend: true
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers: [{name: job, image: "slimfaas/demo-function:dev", command: [/demo-function]}]
