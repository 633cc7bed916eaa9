functions:
  billing:
    command: node server.js
    annotations:
      SlimFaas/SubscribeStream: orders
  shipping:
    command: node server.js
    annotations:
      SlimFaas/SubscribeStream: orders
