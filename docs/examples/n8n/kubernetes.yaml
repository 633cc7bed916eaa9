# n8n and its PostgreSQL: kubectl -n slimfaas-demo apply -f kubernetes.yaml
apiVersion: v1
kind: Secret
metadata: {name: n8n-db}
stringData: {password: change-me}
---
apiVersion: v1
kind: Service
metadata: {name: postgres}
spec: {selector: {app: postgres}, ports: [{port: 5432}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  serviceName: postgres
  selector: {matchLabels: {app: postgres}}
  template:
    metadata:
      labels: {app: postgres}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/DefaultVisibility: Private
        SlimFaas/IdleTimeout: "60"
    spec:
      containers:
        - name: postgres
          image: postgres:16
          env:
            - {name: POSTGRES_USER, value: n8n}
            - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: n8n-db, key: password}}}
            - {name: PGDATA, value: /var/lib/postgresql/data/db}
          readinessProbe: {exec: {command: [pg_isready, -U, n8n, -h, 127.0.0.1]}, periodSeconds: 1}
          volumeMounts: [{name: db, mountPath: /var/lib/postgresql/data}]
  volumeClaimTemplates:
    - metadata: {name: db}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: n8n}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: n8n}
spec:
  strategy: {type: Recreate} # two pods would share the volume
  selector: {matchLabels: {app: n8n}}
  template:
    metadata:
      labels: {app: n8n}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/IdleTimeout: "60"
        SlimFaas/Host: n8n.example.com
        SlimFaas/DependsOn: postgres
        SlimFaas/WaitingPage: "true"
        SlimFaas/NoWakePaths: /rest/push=503,/healthz=503
    spec:
      securityContext: {fsGroup: 1000}
      containers:
        - name: n8n
          image: n8nio/n8n:2.41.3
          env:
            - {name: N8N_PROXY_HOPS, value: "1"}
            - {name: WEBHOOK_URL, value: https://n8n.example.com/}
            - {name: DB_TYPE, value: postgresdb}
            - {name: DB_POSTGRESDB_HOST, value: postgres}
            - {name: DB_POSTGRESDB_USER, value: n8n}
            - {name: DB_POSTGRESDB_DATABASE, value: n8n}
            - {name: DB_POSTGRESDB_PASSWORD, valueFrom: {secretKeyRef: {name: n8n-db, key: password}}}
          ports: [{containerPort: 5678}]
          # n8n's health endpoint passes seconds before its webhooks work. The sign-in page is available only after
          # them.
          readinessProbe:
            exec: {command: [sh, -c, "wget -qO- --header 'Accept: text/html' http://127.0.0.1:5678/signin | grep -q n8n.io"]}
            periodSeconds: 1
          volumeMounts: [{name: data, mountPath: /home/node/.n8n}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: n8n}}]
