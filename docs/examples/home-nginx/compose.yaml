# A home server with HTTPS behind nginx. It includes SlimFaas, so stop any other one on this engine first.
#   docker compose up -d, then curl -k https://visits.localhost/
# To use your own domain, replace visits.localhost here and in nginx.conf.
services:
  reverse-proxy:
    image: nginx:1.30
    command: [sh, /start.sh]
    ports: ["80:80", "443:443"]
    volumes:
      - ./nginx.conf:/etc/nginx/conf.d/default.conf:ro
      - ./start.sh:/start.sh:ro
      - certificates:/certificates # or a directory with your own fullchain.pem and privkey.pem
    restart: unless-stopped
    networks: [slimfaas]

  slimfaas:
    image: slimfaas/slimfaas:dev
    build: {context: ../../.., dockerfile: deploy/Dockerfile, target: slimfaas} # only if the image is missing
    pull_policy: never # another image of this name must not get the Docker socket
    restart: unless-stopped
    networks: [slimfaas]
    # The API and the dashboard. Keep 127.0.0.1, because anyone who reaches the internal port is an operator.
    ports: ["127.0.0.1:30021:5000", "127.0.0.1:30031:5001"]
    environment:
      EDGE_OPERATOR_CIDRS: gateway
      EDGE_TRUSTED_PROXIES: reverse-proxy # give no other service on the network this name
      EDGE_REJECT_UNKNOWN_HOSTS: "true"
    volumes:
      - ${DOCKER_SOCKET_PATH:-/var/run/docker.sock}:/var/run/docker.sock
      - slimfaas:/data

  # This stands for your application. Anyone who reaches the proxy can use it.
  visits:
    build: .
    restart: unless-stopped
    depends_on: {db: {condition: service_healthy}}
    networks: [default, slimfaas]
    environment:
      DATABASE_URL: postgresql://visits:change-me@db/visits
    labels:
      SlimFaas/Function: "true"
      SlimFaas/Host: visits.localhost
      SlimFaas/DependsOn: db # only docker-compose 1.x needs this
      SlimFaas/IdleTimeout: "30"

  # The database stays on the project's own network, and sleeps after the application.
  db:
    image: postgres:17
    restart: unless-stopped
    environment: {POSTGRES_USER: visits, POSTGRES_PASSWORD: change-me}
    healthcheck: {test: [CMD, pg_isready, -U, visits, -h, 127.0.0.1], interval: 2s, start_period: 1m}
    volumes: ["db:/var/lib/postgresql/data"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/DefaultVisibility: Private
      SlimFaas/IdleTimeout: "30"

volumes: {certificates: {}, db: {}, slimfaas: {}}
networks:
  slimfaas: {name: slimfaas} # other projects join it as an external network
