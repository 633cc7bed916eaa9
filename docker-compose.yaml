# SlimFaas on Docker (docs/operations/docker.md): run `make up` or `docker compose up -d`, then open http://localhost:30021
#
# Any container on the network `slimfaas` with the label SlimFaas/Function: "true" is a function, whichever Compose
# project it belongs to.

x-ours: &ours
  restart: unless-stopped
  # The images are built here and never pulled: another image of the same name must not get the Docker socket.
  # Only the first service of each image builds it, because Docker fails if several export the same name at once.
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [slimfaas]
  stop_grace_period: 10s # Docker's default; Podman would kill immediately
  logging: &logging {driver: json-file, options: {max-size: 10m, max-file: "3"}}

# Each health check starts a process, which costs more than an idle program. Within the start period, Docker 27 and newer
# check every 5 s. Older engines first check after a whole interval. Compose 1 rejects start_interval.
x-health: &health {interval: 30s, start_period: 30s, timeout: 5s, retries: 3}

x-queue: &queue
  <<: *ours
  image: ${SLIMFAAS_REGISTRY:-slimfaas}/queue:${SLIMFAAS_TAG:-dev}
  depends_on: {certs: {condition: service_completed_successfully}}
  deploy: {resources: {limits: {memory: 512M}}}
  stop_grace_period: 30s
  healthcheck: {<<: *health, test: [CMD, /queue, health]}

x-queue-environment: &queue-environment
  QUEUE_MEMBERS: queue-0=queue-0,queue-1=queue-1,queue-2=queue-2
  QUEUE_SECRETS_DIR: /secrets
  GOMEMLIMIT: 400MiB

x-function: &function
  image: ${SLIMFAAS_REGISTRY:-slimfaas}/demo-function:${SLIMFAAS_TAG:-dev}
  pull_policy: never
  networks: [slimfaas]
  logging: *logging

services:
  # Creates the installation's keys and certificates, in one volume per program, and exits. Each `up` renews
  # certificates that are close to expiry.
  certs:
    image: ${SLIMFAAS_REGISTRY:-slimfaas}/scaler:${SLIMFAAS_TAG:-dev}
    build: {context: ., dockerfile: deploy/Dockerfile, target: scaler}
    pull_policy: never
    command: [certs, init, --dir, /secrets]
    user: "0:0" # root, to change each file's owner to the user that reads it
    read_only: true
    cap_drop: [ALL]
    cap_add: [CHOWN]
    security_opt: ["no-new-privileges:true"]
    network_mode: none
    logging: *logging
    volumes:
      - secrets-ca:/secrets/ca
      - secrets-edge:/secrets/edge
      - secrets-queue:/secrets/queue
      - secrets-scaler:/secrets/scaler
      - secrets-docker-driver:/secrets/docker-driver

  # Three queue nodes: an accepted async call is on the disks of at least two.
  queue-0:
    <<: *queue
    build: {context: ., dockerfile: deploy/Dockerfile, target: queue}
    environment: {<<: *queue-environment, QUEUE_NAME: queue-0}
    volumes: ["queue-0:/data", "secrets-queue:/secrets:ro"]
  queue-1:
    <<: *queue
    environment: {<<: *queue-environment, QUEUE_NAME: queue-1}
    volumes: ["queue-1:/data", "secrets-queue:/secrets:ro"]
  queue-2:
    <<: *queue
    environment: {<<: *queue-environment, QUEUE_NAME: queue-2}
    volumes: ["queue-2:/data", "secrets-queue:/secrets:ro"]

  # Starts, stops and clones containers. Only this service has the Docker socket, which is equivalent to root access. It
  # listens only on a Unix socket, in a volume that it shares with the scalers.
  docker-driver:
    <<: *ours
    image: ${SLIMFAAS_REGISTRY:-slimfaas}/scaler:${SLIMFAAS_TAG:-dev}
    command: [docker-driver]
    user: "0:0"
    security_opt: ["no-new-privileges:true", "label:disable"]
    depends_on: {certs: {condition: service_completed_successfully}}
    deploy: {resources: {limits: {memory: 128M}}}
    environment: {SCALER_SECRETS_DIR: /secrets, GOMEMLIMIT: 100MiB}
    healthcheck: {<<: *health, test: [CMD, /scaler, docker-driver, health]}
    volumes:
      - ${DOCKER_SOCKET_PATH:-/var/run/docker.sock}:/var/run/docker.sock
      - docker-driver:/run/slimfaas
      - secrets-docker-driver:/secrets:ro

  # The scalers set the replica counts. One is the leader, and both can wake functions.
  scaler:
    <<: *ours
    image: ${SLIMFAAS_REGISTRY:-slimfaas}/scaler:${SLIMFAAS_TAG:-dev}
    depends_on: # `down` stops docker-driver after the scalers, which tells it to remove the clones too
      certs: {condition: service_completed_successfully}
      docker-driver: {condition: service_started}
    deploy: {replicas: 2, resources: {limits: {memory: 256M}}}
    environment:
      SCALER_ORCHESTRATOR: docker
      SCALER_QUEUE_API: https://queue-0:3263,https://queue-1:3263,https://queue-2:3263
      SCALER_BUS_URLS: tls://queue-0:4222,tls://queue-1:4222,tls://queue-2:4222
      SCALER_SECRETS_DIR: /secrets
      GOMEMLIMIT: 200MiB
    healthcheck: {<<: *health, test: [CMD, /scaler, health]}
    volumes: ["docker-driver:/run/slimfaas:ro", "secrets-scaler:/secrets:ro"]

  # The proxy that callers connect to. Inside the network, http://edge:5000 reaches all edges.
  # `make up EDGES=3` starts three, each on its own port.
  edge:
    <<: *ours
    image: ${SLIMFAAS_REGISTRY:-slimfaas}/edge:${SLIMFAAS_TAG:-dev}
    build: {context: ., dockerfile: deploy/Dockerfile, target: edge}
    depends_on: {certs: {condition: service_completed_successfully}}
    deploy: {resources: {limits: {memory: 512M}}}
    stop_grace_period: 40s
    environment:
      EDGE_QUEUE_API: https://queue-0:3263,https://queue-1:3263,https://queue-2:3263
      EDGE_BUS_URLS: tls://queue-0:4222,tls://queue-1:4222,tls://queue-2:4222
      EDGE_SECRETS_DIR: /secrets
      EDGE_INTERNAL_ON_PUBLIC: "true"
      EDGE_OPERATOR_CIDRS: gateway # this machine, through the internal port below
      EDGE_PUBLISHED_PORTS: "${EDGE_PORTS:-30021}:5000,${EDGE_OPERATOR_PORTS:-30031}:5001" # must match ports below
      EDGE_CORS_BY_DEFAULT: "${EDGE_CORS_BY_DEFAULT:-true}"
      EDGE_DRAIN: 15s
      TMPDIR: /dev/shm # with some runtimes, only root can write to a tmpfs at /tmp
      GOMEMLIMIT: 400MiB
    ports:
      # Publish exactly as many ports as there are edges. With more, Docker gives an edge a different port at each
      # restart. To serve other machines, remove 127.0.0.1: from the first line only.
      - "127.0.0.1:${EDGE_PORTS:-30021}:5000"
      - "127.0.0.1:${EDGE_OPERATOR_PORTS:-30031}:5001"
    shm_size: 64m # buffers workers' responses for slow callers; counts as memory
    # Proxies and dependents wait for this check, which older engines first run after a whole interval.
    healthcheck: {<<: *health, test: [CMD, /edge, health], interval: 10s}
    volumes: ["secrets-edge:/secrets:ro"]

  # --- Example functions. Your own need only the labels and the network.

  # Public. Sleeps 10s after the last call, and gets one replica per four concurrent calls.
  fibonacci1:
    <<: *function
    build: {context: ., dockerfile: deploy/Dockerfile, target: demo-function}
    labels:
      SlimFaas/Function: "true"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"
      SlimFaas/Scale: '{"ReplicaMax": 5, "Target": {"Concurrency": 4}}'

  # Depends on fibonacci1: a call wakes both, fibonacci1 first.
  fibonacci2:
    <<: *function
    labels:
      SlimFaas/Function: "true"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"
      SlimFaas/DependsOn: fibonacci1

  # Two replicas that subscribe to the event fibo-public. The second is a clone of this container.
  fibonacci3:
    <<: *function
    labels:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasAtStart: "2"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
      SlimFaas/SubscribeEvents: Public:fibo-public

  # Private: external callers get 404.
  fibonacci4:
    <<: *function
    labels:
      SlimFaas/Function: "true"
      SlimFaas/DefaultVisibility: Private
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "10"

networks:
  # Other projects join it: networks: {slimfaas: {external: true}}
  slimfaas: {name: slimfaas}

volumes:
  queue-0:
  queue-1:
  queue-2:
  docker-driver:
  secrets-ca:
  secrets-edge:
  secrets-queue:
  secrets-scaler:
  secrets-docker-driver:
