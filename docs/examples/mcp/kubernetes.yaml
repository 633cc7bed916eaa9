# An MCP server: kubectl -n slimfaas-demo apply -f kubernetes.yaml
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
        SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
        SlimFaas/ReplicasAtStart: "2"
        SlimFaas/Host: mcp.example.com
        SlimFaas/CorsAllowOrigin: none
        SlimFaas/SessionAffinity: header:Mcp-Session-Id
        SlimFaas/NoWakePaths: GET:/mcp # a client that only listens for events does not wake it
    spec:
      containers:
        - name: mcp
          image: mcp/everything
          command: [node, dist/index.js, streamableHttp]
          env:
            - {name: PORT, value: "3001"}
          ports: [{containerPort: 3001}]
          readinessProbe: {tcpSocket: {port: 3001}, periodSeconds: 1}
