functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: 3s
