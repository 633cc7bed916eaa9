# Node-RED in a container.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then open http://nodered.localhost:30021
services:
  nodered:
    image: nodered/node-red:5.0
    volumes: ["flows:/data"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/Health: '{"path": "/", "successThreshold": 3}' # flows start shortly after the editor is served
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: nodered.localhost
      SlimFaas/WaitingPage: "true"
      SlimFaas/NoWakePaths: /comms=503
    networks: [slimfaas]

volumes: {flows: {}}
networks:
  slimfaas: {external: true}
