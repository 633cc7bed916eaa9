functions:
  indexer:
    command: node server.js
    annotations:
      SlimFaas/IdleTimeout: 1s
      SlimFaas/IdleCheck: '{"path": "/status", "contains": "\"active\":0"}'
