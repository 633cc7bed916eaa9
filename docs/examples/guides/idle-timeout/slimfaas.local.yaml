functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/IdleTimeout: 3s
