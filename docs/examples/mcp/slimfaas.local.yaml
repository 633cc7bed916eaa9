# An MCP server with two replicas. Session affinity keeps each client on the replica that has its session.
#   (cd docs/examples/mcp && npm install)
#   cd docs/examples/mcp && slimfaas up
#   then MCP clients find it at http://mcp.localhost:30021/mcp
schemaVersion: 1
name: mcp

functions:
  mcp:
    command: [node, node_modules/@modelcontextprotocol/server-everything/dist/index.js, streamableHttp] # listens on PORT
    health: {tcp: true} # no path returns 200 without a session
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/ReplicasAtStart: "2"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
      SlimFaas/Host: mcp.localhost
      SlimFaas/SessionAffinity: header:Mcp-Session-Id
      SlimFaas/NoWakePaths: GET:/mcp # a client that only listens for events does not wake it
