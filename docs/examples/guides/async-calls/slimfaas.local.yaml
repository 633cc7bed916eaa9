functions:
  shop:
    command: node server.js
