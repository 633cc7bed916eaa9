functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/Host: shop.example.com
