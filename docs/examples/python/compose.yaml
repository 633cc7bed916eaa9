# The first example of Flask's guide in a container. It includes SlimFaas, so stop any other one on this engine first.
#   docker compose up -d, then curl http://localhost:30021/function/hello/
services:
  hello:
    build: .
    labels:
      SlimFaas/Function: "true"
      SlimFaas/IdleTimeout: "30"

  slimfaas:
    image: slimfaas/slimfaas:dev
    build: {context: ../../.., dockerfile: deploy/Dockerfile, target: slimfaas} # only if the image is missing
    pull_policy: never # another image of this name must not get the Docker socket
    restart: unless-stopped
    # The API and the dashboard. Keep 127.0.0.1, because anyone who reaches the internal port is an operator.
    ports: ["127.0.0.1:30021:5000", "127.0.0.1:30031:5001"]
    environment:
      EDGE_OPERATOR_CIDRS: gateway
    volumes:
      - ${DOCKER_SOCKET_PATH:-/var/run/docker.sock}:/var/run/docker.sock
      - slimfaas:/data

volumes: {slimfaas: {}}
networks:
  default: {name: slimfaas}
