# SlimFaas behind ingress-nginx, for clusters that still run it. It is retired and no longer gets fixes, so use
# gateway.yaml for new clusters. docs/operations/reverse-proxy.md explains each line.
# Apply it in the namespace of SlimFaas: kubectl -n slimfaas-demo apply -f ingress-nginx.yaml
# Give the controller's pods a headless Service, as that page shows, and make the edge trust its name:
#   EDGE_TRUSTED_PROXIES=controller-pods.ingress-nginx.svc.cluster.local.
# Until the edge trusts the controller, it treats all requests as coming from one external caller. Never list the pod
# network: any function could then impersonate any caller.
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
    # The edge returns 502, 503 and 504 itself, after retrying what is safe to retry.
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
# ingress-nginx sets X-Forwarded-For, -Host, -Port, -Proto, -Scheme and X-Real-IP itself. Callers could forge the other
# forwarding headers, and applications trust them. This ConfigMap removes them for everything behind the controller,
# once the controller's own ConfigMap refers to it:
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
