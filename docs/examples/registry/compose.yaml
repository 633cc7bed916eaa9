# A container registry in a container.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then docker push reg.localhost:30021/hello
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
