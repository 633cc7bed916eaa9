# SlimFaas behind the Gateway API in Kubernetes, here with Traefik (v3). docs/operations/reverse-proxy.md says why each line is
# there. It belongs into the namespace of SlimFaas: kubectl -n slimfaas-demo apply -f gateway.yaml
# Traefik needs these arguments (additionalArguments in the values of its chart), where web is the entry point whose port
# is below:
#   --providers.kubernetesgateway=true
#   --entrypoints.web.http.sanitizepath=false
#   --entrypoints.web.transport.respondingtimeouts.readtimeout=0
# The edge believes Traefik by the exact addresses that it calls from: EDGE_TRUSTED_PROXIES=192.0.2.10/32,192.0.2.11/32
# A new pod has another address, so give Traefik fixed ones: run it on the network of nodes of its own (hostNetwork,
# with a taint that keeps functions away), and name these nodes. Until the edge believes it, every caller is Traefik,
# and a stranger. Never name the network of pods: every function in it could then pretend to be any caller.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: slimfaas
spec:
  gatewayClassName: traefik
  listeners:
    - name: http
      protocol: HTTP
      port: 8000 # of Traefik's entry point; its Service shows it as 80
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
        # Traefik writes X-Forwarded-For, -Host, -Port, -Proto, -Server and X-Real-IP itself. What is left of the kind
        # would be the caller's own word, and applications believe it.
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
