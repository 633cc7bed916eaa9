# Node-RED. An editor that is open does not keep it awake.
#   (cd docs/examples/node-red && npm install)
#   cd docs/examples/node-red && slimfaas up
#   then open http://nodered.localhost:30021
schemaVersion: 1
name: node-red

functions:
  nodered:
    command: [node_modules/.bin/node-red, --port, "{port}", --userDir, data]
    health: {path: /, successThreshold: 3} # flows start shortly after the editor is served
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: nodered.localhost
      SlimFaas/WaitingPage: "true"
      SlimFaas/NoWakePaths: /comms=503
