functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/SubscribeEvents: price-changed
      SlimFaas/EventsWake: "true"
