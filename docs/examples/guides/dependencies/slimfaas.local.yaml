functions:
  shop:
    command: node server.js
    health: {tcp: true}
    annotations:
      SlimFaas/DependsOn: redis
      SlimFaas/IdleTimeout: 2s
  redis:
    command: redis-server --bind 127.0.0.1 --port 6380 --appendonly yes
    health: {tcp: true}
    annotations:
      SlimFaas/DefaultVisibility: Private
      SlimFaas/IdleTimeout: 2s
