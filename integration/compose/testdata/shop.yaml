# Somebody's own project beside SlimFaas, as docs/guides/docker.md shows it.
services:
  shop:
    image: ${SHOP_IMAGE}
    labels: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "600"}
    networks: [slimfaas]
  pair:
    image: ${SHOP_IMAGE}
    restart: unless-stopped
    labels: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "600", SlimFaas/ReplicasAtStart: "2"}
    networks: [slimfaas]
networks:
  slimfaas: {external: true}
