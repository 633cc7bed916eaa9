functions:
  shop:
    command: node server.js
    annotations:
      SlimFaas/IdleTimeout: 2s
      SlimFaas/NoWakeUserAgents: "UptimeRobot=200,Uptime-Kuma=200,AhrefsBot"
