# A stateless MCP server: kubectl -n slimfaas-demo apply -f kubernetes.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: mcp}
spec:
  selector: {matchLabels: {app: mcp}}
  template:
    metadata:
      labels: {app: mcp}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/IdleTimeout: "60"
        SlimFaas/ReplicasAtStart: "2"
        SlimFaas/Host: mcp.example.com
        # A client that only listens for events does not keep it awake.
        SlimFaas/NoWakePaths: GET:/mcp=503,header:Mcp-Method=subscriptions/listen
    spec:
      containers:
        - name: mcp
          image: your/mcp:1 # built from the Dockerfile here
          ports: [{containerPort: 3001}]
          readinessProbe: {tcpSocket: {port: 3001}, periodSeconds: 1}
