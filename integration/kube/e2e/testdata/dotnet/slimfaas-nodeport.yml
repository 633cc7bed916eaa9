apiVersion: v1
kind: Service
metadata: {name: slimfaas-nodeport, namespace: slimfaas-demo}
spec:
  type: NodePort
  externalTrafficPolicy: Local
  selector: {app: slimfaas}
  ports: [{name: http, port: 5001, targetPort: public-http, nodePort: 30021}]
