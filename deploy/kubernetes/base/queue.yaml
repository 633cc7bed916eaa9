# Three queue nodes, which are the Raft members. Changing replicas does not add or remove members
# (docs/operations/kubernetes-maintenance.md).
apiVersion: v1
kind: Service
metadata: {name: slimfaas-queue}
spec:
  clusterIP: None
  # Nodes must find each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}
  ports:
    - {name: raft, port: 3262}
    - {name: api, port: 3263}
    - {name: bus, port: 4222}
    - {name: routes, port: 6222}
    - {name: admin, port: 9090}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: slimfaas-queue}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: slimfaas-queue}
spec:
  replicas: 3
  serviceName: slimfaas-queue
  podManagementPolicy: Parallel
  selector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}}
  template:
    metadata:
      labels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}}
      containers:
        - name: queue
          image: slimfaas/queue:dev
          env:
            - {name: QUEUE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: QUEUE_MEMBERS, value: "slimfaas-queue-0=slimfaas-queue-0.slimfaas-queue:3262:3263:6222,slimfaas-queue-1=slimfaas-queue-1.slimfaas-queue:3262:3263:6222,slimfaas-queue-2=slimfaas-queue-2.slimfaas-queue:3262:3263:6222"}
            - {name: QUEUE_SECRETS_DIR, value: /secrets}
            - {name: GOMEMLIMIT, value: 1300MiB}
            # The ConfigMap exists only while a lost volume is replaced (docs/operations/queue-recovery.md). Creating it restarts no pod.
            - {name: QUEUE_REJOIN, valueFrom: {configMapKeyRef: {name: slimfaas-queue-rejoin, key: installation, optional: true}}}
          ports:
            - {name: raft, containerPort: 3262}
            - {name: api, containerPort: 3263}
            - {name: bus, containerPort: 4222}
            - {name: routes, containerPort: 6222}
            - {name: admin, containerPort: 9090}
          startupProbe: {httpGet: {path: /health, port: admin}, periodSeconds: 1, failureThreshold: 300}
          readinessProbe: {httpGet: {path: /ready, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          livenessProbe: {httpGet: {path: /health, port: admin}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          # Keeps the node voting while the others need it for a majority. Keep --wait 15 s below the grace period.
          lifecycle: {preStop: {exec: {command: [/queue, prestop, --wait, 45s]}}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {memory: 1536Mi}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: slimfaas-tls
                  items: [{key: ca.crt, path: ca.crt}, {key: queue.crt, path: tls.crt}, {key: queue.key, path: tls.key}]
              - secret:
                  name: slimfaas-bus
                  items:
                    - {key: bus-queue.seed, path: bus-queue.seed}
                    - {key: bus-queue.pub, path: bus-queue.pub}
                    - {key: bus-edge.pub, path: bus-edge.pub}
                    - {key: bus-scaler.pub, path: bus-scaler.pub}
                    - {key: routes.password, path: routes.password}
                    - {key: token-queue, path: token-queue}
                    - {key: token-edge, path: token-edge}
                    - {key: token-scaler, path: token-scaler}
  volumeClaimTemplates:
    - apiVersion: v1 # the API server adds these two, and Argo CD's server-side apply would see a difference
      kind: PersistentVolumeClaim
      metadata:
        name: data
        # Kubernetes refuses to change these, and only Kustomize before 5.8.2 adds them by itself.
        labels: {app.kubernetes.io/name: slimfaas, app.kubernetes.io/part-of: slimfaas}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
