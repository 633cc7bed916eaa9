# An application that knows nothing of SlimFaas. Each page counts a visit in Redis, through the backend.
apiVersion: apps/v1
kind: Deployment
metadata: {name: frontend}
spec:
  selector: {matchLabels: {app: frontend}}
  template:
    metadata: {labels: {app: frontend}}
    spec:
      containers:
        - name: app
          image: slimfaas/tier:dev
          env: [{name: UPSTREAM, value: "http://backend:8080/"}]
          ports: [{containerPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: backend}
spec:
  replicas: 2
  selector: {matchLabels: {app: backend}}
  template:
    metadata: {labels: {app: backend}}
    spec:
      containers:
        - name: app
          image: slimfaas/tier:dev
          env: [{name: REDIS, value: "redis:6379"}]
          readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 1}
---
apiVersion: v1
kind: Service
metadata: {name: backend}
spec: {selector: {app: backend}, ports: [{port: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: consumer}
spec:
  selector: {matchLabels: {app: consumer}}
  template:
    metadata: {labels: {app: consumer}}
    spec:
      terminationGracePeriodSeconds: 2
      containers: [{name: app, image: slimfaas/demo-function:dev, args: [sleep, 24h]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: unused}
spec:
  replicas: 0
  selector: {matchLabels: {app: unused}}
  template:
    metadata: {labels: {app: unused}}
    spec:
      containers: [{name: app, image: slimfaas/tier:dev}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      securityContext: {fsGroup: 65532}
      containers:
        - name: redis
          image: slimfaas/redis-server:dev
          args: [--protected-mode, "no", --dir, /data, --appendonly, "yes", --save, ""]
          readinessProbe: {tcpSocket: {port: 6379}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {selector: {app: redis}, ports: [{port: 6379}]}
