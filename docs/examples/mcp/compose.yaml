# A stateless MCP server in containers, with two replicas. Start SlimFaas first (docs/guides/docker.md).
#   docker compose up -d, then MCP clients find it at http://mcp.localhost:30021/mcp
# Run SlimFaas with EDGE_CORS_BY_DEFAULT=false, or scripts of other websites can use this application.
services:
  mcp:
    build: .
    labels:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasAtStart: "2"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: mcp.localhost
      # A client that only listens for events does not keep it awake.
      SlimFaas/NoWakePaths: GET:/mcp=503,header:Mcp-Method=subscriptions/listen
    networks: [slimfaas]

networks:
  slimfaas: {external: true}
