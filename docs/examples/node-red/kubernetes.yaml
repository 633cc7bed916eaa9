# Node-RED: kubectl -n slimfaas-demo apply -f kubernetes.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: nodered}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: nodered}
spec:
  strategy: {type: Recreate} # two pods would share the volume
  selector: {matchLabels: {app: nodered}}
  template:
    metadata:
      labels: {app: nodered}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/IdleTimeout: "60"
        SlimFaas/Host: nodered.example.com
        SlimFaas/WaitingPage: "true"
        SlimFaas/NoWakePaths: /comms=503
    spec:
      securityContext: {fsGroup: 1000}
      containers:
        - name: nodered
          image: nodered/node-red:5.0
          ports: [{containerPort: 1880}]
          readinessProbe: {httpGet: {path: /, port: 1880}, periodSeconds: 1, successThreshold: 3} # flows start shortly after the editor is served
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: nodered}}]
