# This stands for your application. Its code is in a ConfigMap, so that there is no image to build.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  annotations:
    SlimFaas/Function: "true"
    SlimFaas/Host: pr-42.example.com
    SlimFaas/DependsOn: db # the one in this namespace
    SlimFaas/IdleTimeout: "30"
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsUser: 65534, runAsGroup: 65534}
      containers:
        - name: web
          image: python:3.13-slim
          command: [python3, /app/app.py]
          ports: [{containerPort: 8000}]
          readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}
          volumeMounts: [{name: code, mountPath: /app}]
      volumes: [{name: code, configMap: {name: web}}]
