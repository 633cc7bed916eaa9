# A stateless MCP server in containers, with two replicas.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then MCP clients find it at http://mcp.localhost:30021/mcp
# Anyone who reaches port 30021 can use this application, so publish that port as 127.0.0.1:30021:5000.
# Keep EDGE_CORS_BY_DEFAULT=false, or scripts of other websites can use it too.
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
