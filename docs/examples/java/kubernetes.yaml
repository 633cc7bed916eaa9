# Build an image FROM tomcat:10.1 with your .war in /usr/local/tomcat/webapps, then:
# kubectl -n slimfaas-demo apply -f kubernetes.yaml
apiVersion: apps/v1
kind: Deployment
metadata: {name: tomcat}
spec:
  selector: {matchLabels: {app: tomcat}}
  template:
    metadata:
      labels: {app: tomcat}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/IdleTimeout: "60"
        SlimFaas/Host: app.example.com
    spec:
      containers:
        - name: tomcat
          image: your/webapp:1
          ports: [{containerPort: 8080}]
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1} # the port opens once the applications are deployed
