# Proposes updates once a month. The versions that docs/development/developing.md pins are left alone.
version: 2
updates:
  - package-ecosystem: gomod
    directories:
      [/shared, /edge, /queue, /scaler, /deploy, /deploy/release, /integration, /integration/apps, /integration/kube,
        /integration/kube/helm, /integration/web]
    schedule: {interval: monthly}
    groups:
      patches:
        update-types: [patch]
        exclude-patterns: [github.com/nats-io/nats-server/v2] # its patches can need a newer Go
    ignore:
      - dependency-name: github.com/slimfaas/slimfaas/* # make pins renews these
      - dependency-name: github.com/hashicorp/raft
      - dependency-name: github.com/hashicorp/raft-boltdb/v2
      - dependency-name: github.com/hashicorp/go-metrics
      - dependency-name: go.etcd.io/bbolt
      - dependency-name: github.com/prometheus/prometheus
        update-types: [version-update:semver-minor, version-update:semver-major]
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    groups:
      actions: {patterns: ["*"]}
