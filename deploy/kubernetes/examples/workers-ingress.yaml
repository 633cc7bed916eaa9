# Lets workers connect from outside the cluster (docs/guides/workers.md). Apply it in the namespace of SlimFaas.
# Set EDGE_API_KEYS_FILE and EDGE_WORKERS first.
# Edges ping idle workers every 15 s, so the proxy's usual idle timeout closes no connection.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: slimfaas-workers}
spec:
  tls: [{hosts: [workers.example.com], secretName: workers-tls}]
  rules:
    - host: workers.example.com
      http:
        paths:
          - path: /ws
            pathType: Exact
            backend:
              service:
                name: slimfaas
                port:
                  name: slimfaas-ws
