# An MCP server in containers, with two replicas. Start SlimFaas first (docs/guides/docker.md).
#   docker compose up -d, then MCP clients find it at http://mcp.localhost:30021/mcp
services:
  mcp:
    image: mcp/everything
    command: [node, dist/index.js, streamableHttp]
    environment: {PORT: "3001"}
    expose: ["3001"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasAtStart: "2"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
      SlimFaas/Host: mcp.localhost
      SlimFaas/CorsAllowOrigin: none
      SlimFaas/SessionAffinity: header:Mcp-Session-Id
      SlimFaas/NoWakePaths: GET:/mcp
    networks: [slimfaas]

networks:
  slimfaas: {external: true}
