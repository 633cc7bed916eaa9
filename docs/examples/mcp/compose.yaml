# A stateless MCP server in containers, with two replicas.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then MCP clients find it at http://mcp.localhost:30021/mcp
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
