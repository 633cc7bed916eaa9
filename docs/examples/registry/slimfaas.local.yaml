# A container registry.
#   apt-get install docker-registry
#   cd docs/examples/registry && slimfaas up
#   then docker push reg.localhost:30021/hello
schemaVersion: 1
name: registry

functions:
  registry:
    command: [docker-registry, serve, config.yml]
    environment: {REGISTRY_HTTP_ADDR: "127.0.0.1:{port}"}
    health: {path: /}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: reg.localhost
      SlimFaas/MaxBodySize: 10Gi # per image layer
