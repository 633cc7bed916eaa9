# Signed webhooks that are stored as async calls, and still verify when they are delivered late.
#   (cd docs/examples/webhooks && npm install)
#   cd docs/examples/webhooks && slimfaas up
#   then send webhooks to http://webhooks.localhost:30021/stripe and /standard
schemaVersion: 1
name: webhooks

functions:
  webhooks:
    command: [node, server.js]
    health: {tcp: true}
    environment: # replace these with the secrets from your senders
      STRIPE_SECRET: whsec_example
      STANDARD_SECRET: whsec_ZXhhbXBsZQ==
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/Host: webhooks.localhost
      SlimFaas/AsyncPaths: /stripe=200,/standard=200
