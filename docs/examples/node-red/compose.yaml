# Node-RED in a container. Start SlimFaas first (docs/guides/docker.md).
#   docker compose up -d, then open http://nodered.localhost:30021
# Run SlimFaas with EDGE_CORS_BY_DEFAULT=false, or scripts of other websites can use this application.
services:
  nodered:
    image: nodered/node-red:4.0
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
