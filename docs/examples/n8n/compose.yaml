# n8n and its PostgreSQL in containers.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then open http://n8n.localhost:30021
services:
  postgres:
    image: postgres:16
    environment: {POSTGRES_USER: n8n, POSTGRES_PASSWORD: change-me}
    healthcheck: {test: [CMD, pg_isready, -U, n8n, -h, 127.0.0.1], interval: 2s}
    volumes: ["db:/var/lib/postgresql/data"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/DefaultVisibility: Private
      SlimFaas/IdleTimeout: "60"

  n8n:
    image: n8nio/n8n:2.41.3
    environment:
      N8N_PROXY_HOPS: "1"
      N8N_SECURE_COOKIE: "false" # for http on a laptop only
      WEBHOOK_URL: http://n8n.localhost:30021/
      DB_TYPE: postgresdb
      DB_POSTGRESDB_HOST: postgres
      DB_POSTGRESDB_USER: n8n
      DB_POSTGRESDB_DATABASE: n8n
      DB_POSTGRESDB_PASSWORD: change-me
    volumes: ["settings:/home/node/.n8n"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/Health: '{"path": "/signin", "headers": {"Accept": "text/html"}, "contains": "n8n.io"}'
      SlimFaas/IdleTimeout: "60"
      SlimFaas/DependsOn: postgres
      SlimFaas/Host: n8n.localhost
      SlimFaas/WaitingPage: "true"
      SlimFaas/NoWakePaths: /rest/push=503,/healthz=503
    networks: [default, slimfaas]

volumes: {db: {}, settings: {}}
networks:
  slimfaas: {external: true}
