# Proposes updates once a month. The versions that docs/development/developing.md pins are left alone.
version: 2
updates:
  - package-ecosystem: gomod
    directories: [/shared, /edge, /queue, /scaler, /deploy, /deploy/release, /integration, /integration/kube/helm]
    schedule: {interval: monthly}
    groups:
      patches:
        update-types: [patch]
    ignore:
      - dependency-name: github.com/slimfaas/slimfaas/* # make pins renews these
      - dependency-name: github.com/hashicorp/raft
      - dependency-name: github.com/hashicorp/go-metrics
      - dependency-name: github.com/nats-io/nkeys
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    groups:
      actions: {patterns: ["*"]}
