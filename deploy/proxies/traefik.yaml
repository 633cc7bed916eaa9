# SlimFaas behind Traefik v3: the routes, for its file provider. The static configuration that it also needs is in
# traefik-static.yaml. docs/operations/reverse-proxy.md explains each line.
# On the edge, set EDGE_TRUSTED_PROXIES=127.0.0.1/32 (Traefik's address; never a network in which functions run).
http:
  routers:
    slimfaas:
      rule: PathPrefix(`/`)
      service: slimfaas
      middlewares: [slimfaas-headers]
  middlewares:
    slimfaas-headers:
      headers:
        # Traefik sets X-Forwarded-For, -Host, -Port, -Proto, -Server and X-Real-IP itself. Remove the other forwarding
        # headers, because callers could forge them and applications trust them.
        customRequestHeaders:
          Forwarded: ""
          X-Forwarded-Access-Token: ""
          X-Forwarded-By: ""
          X-Forwarded-Client-Cert: ""
          X-Forwarded-Email: ""
          X-Forwarded-Groups: ""
          X-Forwarded-Path: ""
          X-Forwarded-Preferred-Username: ""
          X-Forwarded-Prefix: ""
          X-Forwarded-Protocol: ""
          X-Forwarded-Scheme: ""
          X-Forwarded-Ssl: ""
          X-Forwarded-User: ""
  services:
    slimfaas:
      loadBalancer:
        servers:
          - url: http://127.0.0.1:5000
