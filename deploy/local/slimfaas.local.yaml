# The demo that `make run` starts. The format is compatible with slimfaas.local.yaml of SlimFaas for .NET.
schemaVersion: 1
name: slimfaas-demo

cluster:
  nodes: 3     # queue nodes: 1, 3 or 5
  # edges: 2   # set by two-edges.yaml; edge n listens on entrypointPort + n
  scalers: 2   # they elect a leader
  entrypointPort: 30021   # the dashboard is on this port + 10, unless pagePort is set
  # tls: true  # mutual TLS between the programs; or SLIMFAAS_LOCAL_TLS=true

processPorts:
  from: 5000
  to: 5199

state:
  mode: persistent
  directory: ../../.slimfaas/local

functions:
  # Public. Sleeps 10s after the last call, and gets one replica per four concurrent calls.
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
      SlimFaas/Scale: '{"ReplicaMax": 5, "Target": {"Concurrency": 4}}'

  # Depends on fibonacci1: a call wakes both, fibonacci1 first.
  fibonacci2:
    command: [./bin/demo-function]
    workingDirectory: ../..
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/ReplicasAtStart: "1"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"
      SlimFaas/DependsOn: "fibonacci1"

  # Two replicas that never sleep, and subscribe to the event fibo-public. One path is for internal callers only.
  fibonacci3:
    command: [./bin/demo-function]
    workingDirectory: ../..
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "2"
      SlimFaas/ReplicasAtStart: "2"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
      SlimFaas/SubscribeEvents: "Public:fibo-public,Private:fibo-private"
      SlimFaas/EventsWake: "true"
      SlimFaas/PathsStartWithVisibility: "Private:/hello/private"

  # Private: the public port responds with 404, except to other functions. Port 30031 serves it to you.
  # It subscribes to the same event, which anyone may publish, and which wakes it.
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
      SlimFaas/EventsWake: "true"

  # Takes 3s to start, so its first call waits for the cold start.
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

jobs:
  # Prints the Fibonacci number of its argument, or of 10.
  fibonacci:
    command: [./bin/demo-function, fibonacci]
    workingDirectory: ../..
    annotations:
      SlimFaas/DefaultVisibility: "Public"
