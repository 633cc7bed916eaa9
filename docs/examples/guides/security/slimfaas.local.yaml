functions:
  api:
    command: node server.js
    annotations:
      SlimFaas/Host: api.example.com
      SlimFaas/RequireKey: "true"
