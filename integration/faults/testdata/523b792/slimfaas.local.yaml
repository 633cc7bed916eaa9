# The demo of `make run`. Upstream's format: an existing slimfaas.local.yaml runs as well.
schemaVersion: 1
name: slimfaas-demo

cluster:
  nodes: 3     # queue nodes: 1, 3 or 5
  edges: 1     # edge n listens on entrypointPort + n
  scalers: 1
  entrypointPort: 30021
  # tls: true  # mutual TLS between the programs; or SLIMFAAS_LOCAL_TLS=true

processPorts:
  from: 5000
  to: 5199

state:
  mode: persistent
  directory: ../../.slimfaas/local

functions:
  # Public; goes to sleep ten seconds after the last call.
  fibonacci1:
    command: [./bin/demo-function]
    workingDirectory: ../..
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/ReplicasAtStart: "1"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"
      SlimFaas/NumberParallelRequest: "10"
      SlimFaas/NumberParallelRequestPerPod: "10"

  # Needs fibonacci1: waking it wakes both, fibonacci1 first.
  fibonacci2:
    command: [./bin/demo-function]
    workingDirectory: ../..
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/ReplicasAtStart: "1"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"
      SlimFaas/DependsOn: "fibonacci1"

  # Two replicas that hear the event fibo-public; one path of it is for internal callers only.
  fibonacci3:
    command: [./bin/demo-function]
    workingDirectory: ../..
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/ReplicasAtStart: "2"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
      SlimFaas/SubscribeEvents: "Public:fibo-public,Private:fibo-private"
      SlimFaas/PathsStartWithVisibility: "Private:/hello/private"

  # Private: 404 from outside. It hears the same event, which anybody may publish.
  fibonacci4:
    command: [./bin/demo-function]
    workingDirectory: ../..
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/DefaultVisibility: "Private"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/ReplicasAtStart: "2"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
      SlimFaas/SubscribeEvents: "Public:fibo-public"

  # Takes three seconds to start: its first call waits, and is answered.
  slow-start:
    command: [./bin/demo-function]
    workingDirectory: ../..
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/ReplicasAtStart: "1"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"
    environment:
      START_DELAY_MS: "3000"
