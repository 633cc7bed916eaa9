functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/Configuration: '{"DefaultAsync": {"TimeoutRetries": ["10m"]}}'
