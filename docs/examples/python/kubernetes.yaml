# The image of the Dockerfile here, under a name of yours: kubectl -n slimfaas-demo apply -f kubernetes.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: hello}
spec:
  selector: {matchLabels: {app: hello}}
  template:
    metadata:
      labels: {app: hello}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/IdleTimeout: "60"
    spec:
      containers:
        - name: hello
          image: your/hello:1
          ports: [{containerPort: 8000}]
          readinessProbe: {httpGet: {path: /, port: 8000}, periodSeconds: 1}
