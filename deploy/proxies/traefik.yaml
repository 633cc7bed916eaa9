# SlimFaas behind Traefik (v3): the routes, as a file for its file provider. Traefik's own configuration needs some
# lines, too: they are in traefik-static.yaml. docs/operations/reverse-proxy.md says why each line is there.
# The edge: EDGE_TRUSTED_PROXIES=127.0.0.1/32 (the address Traefik calls it from; never a network in which functions
# run).
http:
  routers:
    slimfaas:
      rule: PathPrefix(`/`)
      service: slimfaas
      middlewares: [slimfaas-headers]
  middlewares:
    slimfaas-headers:
      headers:
        # Traefik writes X-Forwarded-For, -Host, -Port, -Proto, -Server and X-Real-IP itself. What is left of the kind
        # would be the caller's own word, and applications believe it.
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
