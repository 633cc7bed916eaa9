# The same object as slimfaas-nodeport.yml of SlimFaas for .NET, so applying that file changes nothing.
apiVersion: v1
kind: Service
metadata: {name: slimfaas-nodeport}
spec:
  type: NodePort
  externalTrafficPolicy: Local  # preserves the caller's address
  selector: {app: slimfaas}
  ports:
    - {name: http, port: 5000, targetPort: 5000, nodePort: 30021}
