# The ways into the demo of SlimFaas for .NET, which a migration leaves alone.
apiVersion: v1
kind: Service
metadata: {name: slimfaas-nodeport, namespace: slimfaas-demo}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  selector: {app: slimfaas}
  ports: [{name: http, port: 5000, nodePort: 30021}]
---
apiVersion: v1
kind: Service
metadata: {name: slimfaas-http, namespace: slimfaas-demo}
spec:
  selector: {app: slimfaas}
  ports: [{name: http, port: 5000}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: slimfaas, namespace: slimfaas-demo}
spec:
  rules:
    - host: localhost
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: slimfaas, port: {number: 5000}}}}]}
