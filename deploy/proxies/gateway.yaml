# SlimFaas behind the Kubernetes Gateway API, with Traefik v3. docs/operations/reverse-proxy.md explains each line.
# Apply it in the namespace of SlimFaas: kubectl -n slimfaas-demo apply -f gateway.yaml
# Traefik needs these arguments (additionalArguments in the values of its chart), where web is the entry point whose port
# is below:
#   --providers.kubernetesgateway=true
#   --entrypoints.web.http.sanitizepath=false
#   --entrypoints.web.transport.respondingtimeouts.readtimeout=0
# Give the controller's pods a headless Service, as that page shows, and make the edge trust its name:
#   EDGE_TRUSTED_PROXIES=traefik-pods.traefik.svc.cluster.local.
# Until the edge trusts the controller, it treats all requests as coming from one external caller. Never list the pod
# network: any function could then impersonate any caller.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: slimfaas
spec:
  gatewayClassName: traefik
  listeners:
    - name: http
      protocol: HTTP
      port: 8000 # Traefik's entry point; its Service exposes it as 80
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: slimfaas
spec:
  parentRefs:
    - name: slimfaas
  hostnames: [app.example.com]
  rules:
    - backendRefs:
        - name: slimfaas
          port: 5000
      filters:
        # Traefik sets X-Forwarded-For, -Host, -Port, -Proto, -Server and X-Real-IP itself. Remove the other forwarding
        # headers, because callers could forge them and applications trust them.
        - type: RequestHeaderModifier
          requestHeaderModifier:
            remove:
              - Forwarded
              - X-Forwarded-Access-Token
              - X-Forwarded-By
              - X-Forwarded-Client-Cert
              - X-Forwarded-Email
              - X-Forwarded-Groups
              - X-Forwarded-Path
              - X-Forwarded-Preferred-Username
              - X-Forwarded-Prefix
              - X-Forwarded-Protocol
              - X-Forwarded-Scheme
              - X-Forwarded-Ssl
              - X-Forwarded-User
