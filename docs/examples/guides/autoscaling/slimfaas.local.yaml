functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/Scale: '{"ReplicaMax": 3, "Target": {"Concurrency": 4}}'
