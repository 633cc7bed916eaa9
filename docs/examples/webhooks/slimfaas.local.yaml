# Signed webhooks that are stored as async calls, and still verify when they are delivered late.
# Run `npm install` and `slimfaas up` in this directory. Then send webhooks to
# http://webhooks.localhost:30021/stripe and /standard. See docs/guides/webhooks.md.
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
