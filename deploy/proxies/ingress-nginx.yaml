# SlimFaas behind ingress-nginx in Kubernetes, for who still has it: it is retired, and gets no fixes any more.
# gateway.yaml is for new clusters. docs/operations/reverse-proxy.md says why each line is there. It belongs into the namespace of
# SlimFaas: kubectl -n slimfaas-demo apply -f ingress-nginx.yaml
# The edge believes the controller by the exact addresses that it calls from:
# EDGE_TRUSTED_PROXIES=192.0.2.10/32,192.0.2.11/32
#   kubectl -n ingress-nginx get pods -l app.kubernetes.io/component=controller -o jsonpath='{.items[*].status.podIP}'
# A new pod of the controller has another address, so give the controller fixed ones: run it on the network of nodes of
# its own (hostNetwork, with a taint that keeps functions away), and name these nodes. Until the edge believes it, every
# caller is the controller, and a stranger. Never name the network of pods: every function in it could then pretend to
# be any caller.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: slimfaas
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "3600"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "3600"
    # The edge answers 502, 503 and 504 itself, and has repeated what may be repeated.
    nginx.ingress.kubernetes.io/proxy-next-upstream: "error"
spec:
  ingressClassName: nginx
  rules:
    - host: app.example.com
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: slimfaas
                port:
                  name: http
---
# ingress-nginx writes X-Forwarded-For, -Host, -Port, -Proto, -Scheme and X-Real-IP itself. What is left of the kind
# would be the caller's own word, and applications believe it. These lines clear it, for all that is behind this
# ingress-nginx, once its own ConfigMap names them:
#   kubectl -n ingress-nginx patch configmap ingress-nginx-controller --type merge \
#     -p '{"data":{"proxy-set-headers":"slimfaas-demo/no-forged-headers"}}'
apiVersion: v1
kind: ConfigMap
metadata:
  name: no-forged-headers
data:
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
  X-Forwarded-Server: ""
  X-Forwarded-Ssl: ""
  X-Forwarded-User: ""
