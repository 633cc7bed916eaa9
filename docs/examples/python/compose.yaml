# The first example of Flask's guide in a container. Start SlimFaas first (docs/guides/docker.md).
#   docker compose up -d, then curl http://localhost:30021/function/hello/
services:
  hello:
    build: .
    labels:
      SlimFaas/Function: "true"
      SlimFaas/IdleTimeout: "60"
    networks: [slimfaas]

networks:
  slimfaas: {external: true}
