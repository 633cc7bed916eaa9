# A stateless MCP server with two replicas. Its clients keep working across a sleep.
#   (cd docs/examples/mcp && npm install)
#   cd docs/examples/mcp && slimfaas up
#   then MCP clients find it at http://mcp.localhost:30021/mcp
schemaVersion: 1
name: mcp

functions:
  mcp:
    command: [node, server.js]
    health: {tcp: true}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/ReplicasAtStart: "2"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: mcp.localhost
      # A client that only listens for events does not keep it awake.
      SlimFaas/NoWakePaths: GET:/mcp=503,header:Mcp-Method=subscriptions/listen
