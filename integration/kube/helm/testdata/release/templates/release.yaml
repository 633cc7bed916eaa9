# The worker is first, so that it is switched off before another change has woken it. By default it has no count, so
# that a broken API is applied before anything has woken the API's old version.
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker, labels: {kind: deployment}}
spec:
  {{- if hasKey .Values.replicas "worker" }}
  replicas: {{ .Values.replicas.worker }}
  {{- end }}
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker, version: "{{ .Values.version }}"}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: app, image: slimfaas/demo-function:dev, args: [sleep, 24h]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: api, labels: {kind: deployment}}
spec:
  replicas: {{ .Values.replicas.api }}
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api, version: "{{ .Values.version }}"}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: slimfaas/tier:dev
          args: [{{ if .Values.isBroken }}once{{ else }}serve{{ end }}]
          env: [{name: UPSTREAM, value: "http://db:8080/hello/x"}]
          readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: frontend, labels: {kind: deployment}, annotations: {SlimFaas/Function: "true"}}
spec:
  selector: {matchLabels: {app: frontend}}
  template:
    metadata: {labels: {app: frontend}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: slimfaas/tier:dev
          env: [{name: UPSTREAM, value: "http://api:8080/"}]
          ports: [{containerPort: 8080}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, labels: {kind: statefulset}}
spec:
  replicas: {{ .Values.replicas.db }}
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db, version: "{{ .Values.version }}"}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: slimfaas/demo-function:dev
          env: [{name: START_DELAY_MS, value: "3000"}]
          readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1, timeoutSeconds: 10}
---
apiVersion: v1
kind: Service
metadata: {name: api, labels: {kind: service}}
spec: {selector: {app: api}, ports: [{port: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: db, labels: {kind: service}}
spec: {selector: {app: db}, ports: [{port: 8080}]}
