# A container registry in a container. Start SlimFaas first (docs/guides/docker.md).
#   docker compose up -d, then docker push reg.localhost:30021/hello
# Run SlimFaas with EDGE_CORS_BY_DEFAULT=false, or scripts of other websites can use this application.
services:
  registry:
    image: registry:2
    environment: {REGISTRY_HTTP_SECRET: the same after every sleep}
    volumes: ["images:/var/lib/registry"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: reg.localhost
      SlimFaas/MaxBodySize: 10Gi
    networks: [slimfaas]

volumes: {images: {}}
networks:
  slimfaas: {external: true}
