# The database wakes before the application and sleeps after it. Its volume stays until the namespace is deleted.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
  annotations:
    SlimFaas/Function: "true"
    SlimFaas/DefaultVisibility: Private
    SlimFaas/IdleTimeout: "30"
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999} # the image's user redis
      containers:
        - name: redis
          image: redis:7.4
          command: [redis-server, --appendonly, "yes", --protected-mode, "no"]
          ports: [{containerPort: 6379}]
          readinessProbe: {exec: {command: [redis-cli, -e, dbsize]}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
# Connections to this Service do not wake the database, so each caller names it in SlimFaas/DependsOn.
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 6379}]}
---
# Only this preview's application may connect. If your cluster does not enforce NetworkPolicies, give Redis a password.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress:
    - from: [{podSelector: {matchLabels: {app: web}}}]
