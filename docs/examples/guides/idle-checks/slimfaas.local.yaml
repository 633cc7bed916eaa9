functions:
  indexer:
    command: node server.js
    annotations:
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: 1s
      SlimFaas/IdleCheck: '{"path": "/status", "contains": "\"active\":0"}'
