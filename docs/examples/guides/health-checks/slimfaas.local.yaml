functions:
  shop:
    command: node server.js
    health: {path: /ready}
