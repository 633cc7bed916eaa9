# A container registry: kubectl -n slimfaas-demo apply -f kubernetes.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: registry}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: registry}
spec:
  strategy: {type: Recreate} # two pods would share the volume
  selector: {matchLabels: {app: registry}}
  template:
    metadata:
      labels: {app: registry}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/IdleTimeout: "60"
        SlimFaas/Host: reg.example.com
        SlimFaas/MaxBodySize: 10Gi # per image layer
    spec:
      containers:
        - name: registry
          image: registry:2
          env:
            - {name: REGISTRY_HTTP_SECRET, value: the same after every sleep}
          ports: [{containerPort: 5000}]
          readinessProbe: {httpGet: {path: /, port: 5000}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /var/lib/registry}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: registry}}]
