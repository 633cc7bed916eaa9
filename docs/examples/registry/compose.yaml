# A container registry in a container.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then docker push reg.localhost:30021/hello
# Anyone who reaches port 30021 can use this application, so publish that port as 127.0.0.1:30021:5000.
# Keep EDGE_CORS_BY_DEFAULT=false, or scripts of other websites can use it too.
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
