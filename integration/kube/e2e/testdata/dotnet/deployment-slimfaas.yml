# A stand-in for SlimFaas for .NET, with the names, settings, ports and volumes of its demo. The test serves the
# recorder under the image's name. It listens on one port, so a second container has the public one.
apiVersion: v1
kind: ConfigMap
metadata: {name: slimfaas-config, namespace: slimfaas-demo}
data:
  SlimFaas__JobsConfiguration: |
    {"Configurations": {"fibonacci": {
       "Image": "axaguildev/fibonacci-batch:latest", "Visibility": "Public", "DependsOn": ["asleep"],
       "Environments": [{"Name": "SLIMFAAS_WS_URL", "Value": "ws://slimfaas-1.slimfaas.slimfaas-demo.svc.cluster.local:5003/ws"}]}},
     "Schedules": {"fibonacci": [{"Schedule": "0 0 29 2 *", "Args": ["42"]}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: slimfaas, namespace: slimfaas-demo}
spec:
  replicas: 3
  serviceName: slimfaas
  selector: {matchLabels: {app: slimfaas}}
  volumeClaimTemplates:
    - {metadata: {name: slimfaas-volume}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}}
    - {metadata: {name: slimfaas-backup}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  template:
    metadata:
      labels: {app: slimfaas}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "5000", prometheus.io/path: /metrics}
    spec:
      serviceAccountName: slimfaas
      containers:
        - name: slimfaas
          image: axaguildev/slimfaas:latest
          env:
            - {name: SlimData__Directory, value: /database}
            - {name: SlimData__BackupDirectory, value: /backup}
            - {name: Data__DefaultVisibility, value: Public}
            - {name: Logging__LogLevel__Default, value: Debug}
            - {name: Logging__LogLevel__SlimFaas, value: Debug}
            - {name: Logging__LogLevel__SlimData, value: Debug}
            - name: SlimFaas__JobsConfiguration
              valueFrom: {configMapKeyRef: {name: slimfaas-config, key: SlimFaas__JobsConfiguration}}
          ports:
            - {name: slimfaas, containerPort: 5000}
            - {name: slimfaas-ws, containerPort: 5003}
            - {name: slimdata, containerPort: 3262}
          readinessProbe: {httpGet: {path: /health, port: 5000}, periodSeconds: 1}
          volumeMounts: [{name: slimfaas-volume, mountPath: /database}, {name: slimfaas-backup, mountPath: /backup}]
        - name: public
          image: axaguildev/slimfaas:latest
          env: [{name: PORT, value: "5001"}]
          ports: [{name: public-http, containerPort: 5001}]
---
apiVersion: v1
kind: Service
metadata: {name: slimfaas, namespace: slimfaas-demo}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: slimfaas}
  ports: [{name: http, port: 5000}, {name: slimfaas-ws, port: 5003}, {name: slimdata, port: 3262}]
---
apiVersion: v1
kind: Service
metadata: {name: slimfaas-http, namespace: slimfaas-demo}
spec:
  selector: {app: slimfaas}
  ports: [{name: http, port: 5000}]
---
apiVersion: v1
kind: Service
metadata: {name: slimfaas-private, namespace: slimfaas-demo}
spec:
  selector: {app: slimfaas}
  ports: [{name: http, port: 5000}]
---
apiVersion: v1
kind: Service
metadata: {name: slimfaas-public, namespace: slimfaas-demo}
spec:
  selector: {app: slimfaas}
  ports: [{name: http, port: 5001}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: slimfaas-listeners, namespace: slimfaas-demo}
spec:
  podSelector: {matchLabels: {app: slimfaas}}
  ingress:
    - ports: [{port: 5001}]
    - {from: [{podSelector: {}}], ports: [{port: 5000}, {port: 5003}]}
