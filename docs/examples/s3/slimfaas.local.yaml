# An S3 store in a directory, with versitygw. See docs/guides/applications.md.
#   go install github.com/versity/versitygw/cmd/versitygw@v1.8.0
#   mkdir docs/examples/s3/buckets
#   cd docs/examples/s3 && slimfaas up
#   then S3 clients find it at http://s3.localhost:30021, with path-style addresses
schemaVersion: 1
name: s3

functions:
  store:
    command: [versitygw, --port, "127.0.0.1:{port}", --health, /health, posix, buckets]
    environment: {ROOT_ACCESS_KEY: example, ROOT_SECRET_KEY: example-secret}
    health: {path: /health}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: s3.localhost
      SlimFaas/MaxBodySize: 5Gi
