functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/Host: shop.localhost
      SlimFaas/AsyncPaths: /hooks
      SlimFaas/AsyncExcept: "?validationToken"
