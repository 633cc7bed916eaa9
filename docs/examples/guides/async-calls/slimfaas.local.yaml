functions:
  shop:
    command: node server.js
  orders:
    command: node orders.js
    annotations:
      SlimFaas/Configuration: '{"DefaultAsync": {"TimeoutRetries": ["10m"]}}'
