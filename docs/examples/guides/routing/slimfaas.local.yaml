functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/Host: shop.example.com
      SlimFaas/CorsAllowOrigin: none    # leave CORS to the application
