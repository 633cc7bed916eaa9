# WordPress and its database: kubectl -n slimfaas-demo apply -f kubernetes.yaml
apiVersion: v1
kind: Secret
metadata: {name: wordpress-db}
stringData: {password: change-me}
---
apiVersion: v1
kind: Service
metadata: {name: mariadb}
spec: {selector: {app: mariadb}, ports: [{port: 3306}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: mariadb}
spec:
  serviceName: mariadb
  selector: {matchLabels: {app: mariadb}}
  template:
    metadata:
      labels: {app: mariadb}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/DefaultVisibility: Private
        SlimFaas/IdleTimeout: "60"
    spec:
      containers:
        - name: mariadb
          image: mariadb:11
          env:
            - {name: MARIADB_DATABASE, value: wordpress}
            - {name: MARIADB_USER, value: wordpress}
            - {name: MARIADB_PASSWORD, valueFrom: {secretKeyRef: {name: wordpress-db, key: password}}}
            - {name: MARIADB_RANDOM_ROOT_PASSWORD, value: "yes"}
          readinessProbe: {exec: {command: [healthcheck.sh, --connect, --innodb_initialized]}, periodSeconds: 1}
          volumeMounts: [{name: db, mountPath: /var/lib/mysql}]
  volumeClaimTemplates:
    - metadata: {name: db}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: wordpress}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: wordpress}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: wordpress}}
  template:
    metadata:
      labels: {app: wordpress}
      annotations:
        SlimFaas/Function: "true"
        SlimFaas/Host: wp.example.com
        SlimFaas/DependsOn: mariadb
        SlimFaas/IdleTimeout: "60"
    spec:
      containers:
        - name: wordpress
          image: wordpress:6-apache
          env:
            - {name: WORDPRESS_DB_HOST, value: mariadb}
            - {name: WORDPRESS_DB_NAME, value: wordpress}
            - {name: WORDPRESS_DB_USER, value: wordpress}
            - {name: WORDPRESS_DB_PASSWORD, valueFrom: {secretKeyRef: {name: wordpress-db, key: password}}}
          ports: [{containerPort: 80}]
          readinessProbe: {httpGet: {path: /readme.html, port: 80}, periodSeconds: 1}
          volumeMounts: [{name: site, mountPath: /var/www/html}]
      volumes: [{name: site, persistentVolumeClaim: {claimName: wordpress}}]
