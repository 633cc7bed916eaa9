# Two scalers. The holder of the Lease slimfaas-scaler is the leader, and both can wake functions.
apiVersion: v1
kind: ServiceAccount
metadata: {name: slimfaas-scaler}
automountServiceAccountToken: false
---
# The scaler may read workloads and change their replica counts. It has no access to Secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: slimfaas-scaler}
rules:
  - {apiGroups: [""], resources: [pods, services], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments/scale, statefulsets/scale], verbs: [get, patch]}
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, list, watch]}
  # The scaler records Events on workloads, and lists them to learn why a StatefulSet gets no pods.
  - {apiGroups: [""], resources: [events], verbs: [list, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-scaler}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: slimfaas-scaler}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler}]
---
# In its own namespace, the scaler needs its Lease and the other SlimFaas pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: slimfaas-scaler-own}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [slimfaas-scaler], verbs: [get, update]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [slimfaas-sleeping], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-scaler-own}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: slimfaas-scaler-own}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler}]
---
# The scaler lists here the workloads that it has scaled to zero. There is no data field, so that an upgrade keeps the list.
apiVersion: v1
kind: ConfigMap
metadata: {name: slimfaas-sleeping}
---
# Nothing wakes without a scaler, so a node drain evicts one at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: slimfaas-scaler}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: scaler}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: slimfaas-scaler}
spec:
  replicas: 2
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: scaler}}
  template:
    metadata:
      labels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: scaler}
    spec:
      serviceAccountName: slimfaas-scaler
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: scaler}}
      containers:
        - name: scaler
          image: slimfaas/scaler:dev
          env:
            - {name: SCALER_ORCHESTRATOR, value: kubernetes}
            - {name: SCALER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: SCALER_OWN_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: SCALER_API_ADVERTISE, value: "$(POD_IP):3264"}
            - {name: SCALER_QUEUE_API, value: "https://slimfaas-queue-0.slimfaas-queue:3263,https://slimfaas-queue-1.slimfaas-queue:3263,https://slimfaas-queue-2.slimfaas-queue:3263"}
            - {name: SCALER_BUS_URLS, value: "tls://slimfaas-queue-0.slimfaas-queue:4222,tls://slimfaas-queue-1.slimfaas-queue:4222,tls://slimfaas-queue-2.slimfaas-queue:4222"}
            - {name: SCALER_SECRETS_DIR, value: /secrets}
            # Detect a dead connection to the API server after 8s instead of 45s.
            - {name: HTTP2_READ_IDLE_TIMEOUT_SECONDS, value: "5"}
            - {name: HTTP2_PING_TIMEOUT_SECONDS, value: "3"}
            - {name: GOMEMLIMIT, value: 200MiB}
          ports:
            - {name: api, containerPort: 3264}
            - {name: admin, containerPort: 9090}
          startupProbe: {httpGet: {path: /health, port: admin}, periodSeconds: 1, failureThreshold: 60}
          readinessProbe: {httpGet: {path: /ready, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          livenessProbe: {httpGet: {path: /health, port: admin}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          # The CPU request is the scaler's share of a busy node, and so affects cold start times.
          resources: {requests: {cpu: 100m, memory: 48Mi}, limits: {memory: 256Mi}}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: slimfaas-tls
                  items: [{key: ca.crt, path: ca.crt}, {key: scaler.crt, path: tls.crt}, {key: scaler.key, path: tls.key}]
              - secret:
                  name: slimfaas-bus
                  items: [{key: bus-scaler.seed, path: bus-scaler.seed}, {key: token-scaler, path: token-scaler}, {key: token-queue, path: token-queue}]
