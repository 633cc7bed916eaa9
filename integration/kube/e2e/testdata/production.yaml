apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/component: namespace
    pod-security.kubernetes.io/enforce: restricted
  name: slimfaas-system
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs
  namespace: slimfaas-system
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
  namespace: slimfaas-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs
  namespace: slimfaas-system
rules:
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - create
- apiGroups:
  - ""
  resourceNames:
  - slimfaas-ca
  - slimfaas-bus
  - slimfaas-tls
  resources:
  - secrets
  verbs:
  - get
- apiGroups:
  - ""
  resourceNames:
  - slimfaas-tls
  resources:
  - secrets
  verbs:
  - update
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-deletion-cost
  namespace: slimfaas-system
rules:
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
  namespace: slimfaas-system
rules:
- apiGroups:
  - ""
  resources:
  - pods
  - services
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - apps
  resources:
  - deployments
  - statefulsets
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - apps
  resources:
  - deployments/scale
  - statefulsets/scale
  verbs:
  - get
  - patch
- apiGroups:
  - autoscaling
  resources:
  - horizontalpodautoscalers
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - list
  - create
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler-own
  namespace: slimfaas-system
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
- apiGroups:
  - coordination.k8s.io
  resourceNames:
  - slimfaas-scaler
  resources:
  - leases
  verbs:
  - get
  - update
- apiGroups:
  - ""
  resourceNames:
  - slimfaas-sleeping
  resources:
  - configmaps
  verbs:
  - get
  - patch
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-deletion-cost
rules:
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: slimfaas-functions
rules:
- apiGroups:
  - ""
  resources:
  - pods
  - services
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - apps
  resources:
  - deployments
  - statefulsets
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - apps
  resources:
  - deployments/scale
  - statefulsets/scale
  verbs:
  - get
  - patch
- apiGroups:
  - autoscaling
  resources:
  - horizontalpodautoscalers
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - list
  - create
- apiGroups:
  - ""
  resources:
  - namespaces
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs
  namespace: slimfaas-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: slimfaas-certs
subjects:
- kind: ServiceAccount
  name: slimfaas-certs
  namespace: slimfaas-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-deletion-cost
  namespace: slimfaas-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: slimfaas-deletion-cost
subjects:
- kind: ServiceAccount
  name: slimfaas-scaler
  namespace: slimfaas-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
  namespace: slimfaas-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: slimfaas-scaler
subjects:
- kind: ServiceAccount
  name: slimfaas-scaler
  namespace: slimfaas-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler-own
  namespace: slimfaas-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: slimfaas-scaler-own
subjects:
- kind: ServiceAccount
  name: slimfaas-scaler
  namespace: slimfaas-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-deletion-cost
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: slimfaas-deletion-cost
subjects:
- kind: ServiceAccount
  name: slimfaas-scaler
  namespace: slimfaas-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: slimfaas-functions
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: slimfaas-functions
subjects:
- kind: ServiceAccount
  name: slimfaas-scaler
  namespace: slimfaas-system
---
apiVersion: v1
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-sleeping
  namespace: slimfaas-system
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas
  namespace: slimfaas-system
spec:
  ports:
  - name: http
    port: 5000
    targetPort: http
  - name: slimfaas-ws
    port: 5003
    targetPort: ws
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/part-of: slimfaas
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-internal
  namespace: slimfaas-system
spec:
  ports:
  - name: internal
    port: 5001
    targetPort: internal
  selector:
    app.kubernetes.io/component: edge
    app.kubernetes.io/part-of: slimfaas
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-queue
  namespace: slimfaas-system
spec:
  clusterIP: None
  ports:
  - name: raft
    port: 3262
  - name: api
    port: 3263
  - name: bus
    port: 4222
  - name: routes
    port: 6222
  - name: admin
    port: 9090
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: queue
    app.kubernetes.io/part-of: slimfaas
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app: slimfaas
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-edge
  namespace: slimfaas-system
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: edge
      app.kubernetes.io/part-of: slimfaas
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app: slimfaas
        app.kubernetes.io/component: edge
        app.kubernetes.io/name: slimfaas
        app.kubernetes.io/part-of: slimfaas
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: edge
                  app.kubernetes.io/part-of: slimfaas
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - env:
        - name: EDGE_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: EDGE_QUEUE_API
          value: https://slimfaas-queue-0.slimfaas-queue:3263,https://slimfaas-queue-1.slimfaas-queue:3263,https://slimfaas-queue-2.slimfaas-queue:3263
        - name: EDGE_BUS_URLS
          value: tls://slimfaas-queue-0.slimfaas-queue:4222,tls://slimfaas-queue-1.slimfaas-queue:4222,tls://slimfaas-queue-2.slimfaas-queue:4222
        - name: EDGE_SECRETS_DIR
          value: /secrets
        - name: EDGE_SCALE_MAX
          value: "1000"
        - name: EDGE_PUBLIC_METRICS
          value: "false"
        - name: EDGE_DRAIN_DELAY
          value: 5s
        - name: EDGE_DRAIN
          value: 125s
        - name: EDGE_MAX_CONNECTION_AGE
          value: 60s
        - name: GOMEMLIMIT
          value: 400MiB
        image: slimfaas/edge:dev
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health
            port: admin
          periodSeconds: 10
          timeoutSeconds: 5
        name: edge
        ports:
        - containerPort: 5000
          name: http
        - containerPort: 5001
          name: internal
        - containerPort: 5003
          name: ws
        - containerPort: 5004
          name: peers
        - containerPort: 9090
          name: admin
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /ready?check=serving
            port: admin
          periodSeconds: 1
          timeoutSeconds: 2
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /health
            port: admin
          periodSeconds: 1
        volumeMounts:
        - mountPath: /secrets
          name: secrets
          readOnly: true
        - mountPath: /tmp
          name: tmp
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 270
      volumes:
      - emptyDir: {}
        name: tmp
      - name: secrets
        projected:
          defaultMode: 288
          sources:
          - secret:
              items:
              - key: ca.crt
                path: ca.crt
              - key: edge.crt
                path: tls.crt
              - key: edge.key
                path: tls.key
              name: slimfaas-tls
          - secret:
              items:
              - key: bus-edge.seed
                path: bus-edge.seed
              - key: token-edge
                path: token-edge
              name: slimfaas-bus
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
  namespace: slimfaas-system
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/component: scaler
      app.kubernetes.io/part-of: slimfaas
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/component: scaler
        app.kubernetes.io/name: slimfaas
        app.kubernetes.io/part-of: slimfaas
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: scaler
                  app.kubernetes.io/part-of: slimfaas
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: true
      containers:
      - env:
        - name: SCALER_ORCHESTRATOR
          value: kubernetes
        - name: SCALER_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: SCALER_OWN_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: SCALER_API_ADVERTISE
          value: $(POD_IP):3264
        - name: SCALER_QUEUE_API
          value: https://slimfaas-queue-0.slimfaas-queue:3263,https://slimfaas-queue-1.slimfaas-queue:3263,https://slimfaas-queue-2.slimfaas-queue:3263
        - name: SCALER_BUS_URLS
          value: tls://slimfaas-queue-0.slimfaas-queue:4222,tls://slimfaas-queue-1.slimfaas-queue:4222,tls://slimfaas-queue-2.slimfaas-queue:4222
        - name: SCALER_SECRETS_DIR
          value: /secrets
        - name: HTTP2_READ_IDLE_TIMEOUT_SECONDS
          value: "5"
        - name: HTTP2_PING_TIMEOUT_SECONDS
          value: "3"
        - name: GOMEMLIMIT
          value: 200MiB
        - name: SCALER_NAMESPACES
          value: '*'
        image: slimfaas/scaler:dev
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health
            port: admin
          periodSeconds: 10
          timeoutSeconds: 5
        name: scaler
        ports:
        - containerPort: 3264
          name: api
        - containerPort: 9090
          name: admin
        readinessProbe:
          httpGet:
            path: /ready
            port: admin
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 100m
            memory: 48Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /health
            port: admin
          periodSeconds: 1
        volumeMounts:
        - mountPath: /secrets
          name: secrets
          readOnly: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: slimfaas-scaler
      terminationGracePeriodSeconds: 30
      volumes:
      - name: secrets
        projected:
          defaultMode: 288
          sources:
          - secret:
              items:
              - key: ca.crt
                path: ca.crt
              - key: scaler.crt
                path: tls.crt
              - key: scaler.key
                path: tls.key
              name: slimfaas-tls
          - secret:
              items:
              - key: bus-scaler.seed
                path: bus-scaler.seed
              - key: token-scaler
                path: token-scaler
              - key: token-queue
                path: token-queue
              name: slimfaas-bus
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-queue
  namespace: slimfaas-system
spec:
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/component: queue
      app.kubernetes.io/part-of: slimfaas
  serviceName: slimfaas-queue
  template:
    metadata:
      labels:
        app.kubernetes.io/component: queue
        app.kubernetes.io/name: slimfaas
        app.kubernetes.io/part-of: slimfaas
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: queue
                app.kubernetes.io/part-of: slimfaas
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - env:
        - name: QUEUE_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: QUEUE_MEMBERS
          value: slimfaas-queue-0=slimfaas-queue-0.slimfaas-queue:3262:3263:6222,slimfaas-queue-1=slimfaas-queue-1.slimfaas-queue:3262:3263:6222,slimfaas-queue-2=slimfaas-queue-2.slimfaas-queue:3262:3263:6222
        - name: QUEUE_SECRETS_DIR
          value: /secrets
        - name: GOMEMLIMIT
          value: 1300MiB
        - name: QUEUE_REJOIN
          valueFrom:
            configMapKeyRef:
              key: installation
              name: slimfaas-queue-rejoin
              optional: true
        image: slimfaas/queue:dev
        lifecycle:
          preStop:
            exec:
              command:
              - /queue
              - prestop
              - --wait
              - 45s
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health
            port: admin
          periodSeconds: 10
          timeoutSeconds: 5
        name: queue
        ports:
        - containerPort: 3262
          name: raft
        - containerPort: 3263
          name: api
        - containerPort: 4222
          name: bus
        - containerPort: 6222
          name: routes
        - containerPort: 9090
          name: admin
        readinessProbe:
          httpGet:
            path: /ready
            port: admin
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 1536Mi
          requests:
            cpu: 100m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 300
          httpGet:
            path: /health
            port: admin
          periodSeconds: 1
        volumeMounts:
        - mountPath: /data
          name: data
        - mountPath: /secrets
          name: secrets
          readOnly: true
        - mountPath: /tmp
          name: tmp
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 60
      volumes:
      - emptyDir: {}
        name: tmp
      - name: secrets
        projected:
          defaultMode: 288
          sources:
          - secret:
              items:
              - key: ca.crt
                path: ca.crt
              - key: queue.crt
                path: tls.crt
              - key: queue.key
                path: tls.key
              name: slimfaas-tls
          - secret:
              items:
              - key: bus-queue.seed
                path: bus-queue.seed
              - key: bus-queue.pub
                path: bus-queue.pub
              - key: bus-edge.pub
                path: bus-edge.pub
              - key: bus-scaler.pub
                path: bus-scaler.pub
              - key: routes.password
                path: routes.password
              - key: token-queue
                path: token-queue
              - key: token-edge
                path: token-edge
              - key: token-scaler
                path: token-scaler
              name: slimfaas-bus
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      labels:
        app.kubernetes.io/name: slimfaas
        app.kubernetes.io/part-of: slimfaas
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 10Gi
---
apiVersion: batch/v1
kind: CronJob
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs-renew
  namespace: slimfaas-system
spec:
  concurrencyPolicy: Forbid
  failedJobsHistoryLimit: 3
  jobTemplate:
    metadata:
      labels:
        app.kubernetes.io/name: slimfaas
        app.kubernetes.io/part-of: slimfaas
    spec:
      backoffLimit: 5
      template:
        metadata:
          labels:
            app.kubernetes.io/component: certs
            app.kubernetes.io/name: slimfaas
            app.kubernetes.io/part-of: slimfaas
        spec:
          automountServiceAccountToken: true
          containers:
          - args:
            - certs
            - renew
            image: slimfaas/scaler:dev
            name: certs
            resources:
              limits:
                cpu: 100m
                memory: 64Mi
              requests:
                cpu: 10m
                memory: 32Mi
            securityContext:
              allowPrivilegeEscalation: false
              capabilities:
                drop:
                - ALL
              readOnlyRootFilesystem: true
            volumeMounts:
            - mountPath: /tmp
              name: tmp
          restartPolicy: OnFailure
          securityContext:
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          serviceAccountName: slimfaas-certs
          volumes:
          - emptyDir:
              medium: Memory
              sizeLimit: 1Mi
            name: tmp
      ttlSecondsAfterFinished: 86400
  schedule: 17 3 * * 1
  successfulJobsHistoryLimit: 1
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-edge
  namespace: slimfaas-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: edge
      app.kubernetes.io/part-of: slimfaas
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-queue
  namespace: slimfaas-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: queue
      app.kubernetes.io/part-of: slimfaas
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
  namespace: slimfaas-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: scaler
      app.kubernetes.io/part-of: slimfaas
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  labels:
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-deletion-cost
  namespace: slimfaas-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username.startsWith('system:serviceaccount:') &&
      request.userInfo.username.endsWith(':slimfaas-scaler')
    name: the-scaler
  matchConstraints:
    resourceRules:
    - apiGroups:
      - ""
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - pods
  validations:
  - expression: object.spec == oldObject.spec
    message: the scaler may not change a pod
  - expression: has(object.metadata.labels) == has(oldObject.metadata.labels) && (!has(object.metadata.labels)
      || object.metadata.labels == oldObject.metadata.labels)
    message: the scaler may not change a pod's labels
  - expression: variables.after.all(k, k == 'controller.kubernetes.io/pod-deletion-cost'
      || (k in variables.before && variables.before[k] == variables.after[k])) &&
      variables.before.all(k, k == 'controller.kubernetes.io/pod-deletion-cost' ||
      k in variables.after)
    message: the scaler may change no annotation but controller.kubernetes.io/pod-deletion-cost
  - expression: has(object.metadata.ownerReferences) == has(oldObject.metadata.ownerReferences)
      && (!has(object.metadata.ownerReferences) || object.metadata.ownerReferences
      == oldObject.metadata.ownerReferences)
    message: the scaler may not change a pod's owners
  - expression: has(object.metadata.finalizers) == has(oldObject.metadata.finalizers)
      && (!has(object.metadata.finalizers) || object.metadata.finalizers == oldObject.metadata.finalizers)
    message: the scaler may not change a pod's finalizers
  variables:
  - expression: 'has(oldObject.metadata.annotations) ? oldObject.metadata.annotations
      : {}'
    name: before
  - expression: 'has(object.metadata.annotations) ? object.metadata.annotations :
      {}'
    name: after
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: slimfaas-scale
  namespace: slimfaas-system
spec:
  failurePolicy: Fail
  matchConditions:
  - expression: request.userInfo.username.startsWith('system:serviceaccount:') &&
      request.userInfo.username.endsWith(':slimfaas-scaler')
    name: the-scaler
  matchConstraints:
    resourceRules:
    - apiGroups:
      - apps
      apiVersions:
      - v1
      operations:
      - UPDATE
      resources:
      - deployments/scale
      - statefulsets/scale
  validations:
  - expression: "false"
    message: SlimFaas may not scale in this namespace. Where it should, label the
      namespace slimfaas.io/functions=true
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  labels:
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-deletion-cost
  namespace: slimfaas-system
spec:
  policyName: slimfaas-deletion-cost
  validationActions:
  - Deny
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: slimfaas-scale-kubernetes
  namespace: slimfaas-system
spec:
  matchResources:
    namespaceSelector:
      matchExpressions:
      - key: kubernetes.io/metadata.name
        operator: In
        values:
        - kube-system
        - kube-public
        - kube-node-lease
      - key: slimfaas.io/functions
        operator: NotIn
        values:
        - "true"
  policyName: slimfaas-scale
  validationActions:
  - Deny
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: slimfaas-edge
  namespace: slimfaas-system
spec:
  maxReplicas: 20
  metrics:
  - resource:
      name: cpu
      target:
        averageValue: 700m
        type: AverageValue
    type: Resource
  minReplicas: 2
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: slimfaas-edge
---
apiVersion: batch/v1
kind: Job
metadata:
  annotations:
    argocd.argoproj.io/hook: Sync
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs-dev
  namespace: slimfaas-system
spec:
  backoffLimit: 10
  template:
    metadata:
      labels:
        app.kubernetes.io/component: certs
        app.kubernetes.io/name: slimfaas
        app.kubernetes.io/part-of: slimfaas
    spec:
      automountServiceAccountToken: true
      containers:
      - args:
        - certs
        - init
        image: slimfaas/scaler:dev
        name: certs
        resources:
          limits:
            cpu: 100m
            memory: 64Mi
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /tmp
          name: tmp
      restartPolicy: OnFailure
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: slimfaas-certs
      volumes:
      - emptyDir:
          medium: Memory
          sizeLimit: 1Mi
        name: tmp
  ttlSecondsAfterFinished: 60
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-edge
  namespace: slimfaas-system
spec:
  ingress:
  - ports:
    - port: 5000
    - port: 5001
    - port: 5003
    - port: 9090
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: edge
          app.kubernetes.io/part-of: slimfaas
    ports:
    - port: 5004
  podSelector:
    matchLabels:
      app.kubernetes.io/component: edge
      app.kubernetes.io/part-of: slimfaas
  policyTypes:
  - Ingress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-queue
  namespace: slimfaas-system
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: queue
          app.kubernetes.io/part-of: slimfaas
    ports:
    - port: 3262
    - port: 3263
    - port: 4222
    - port: 6222
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: edge
          app.kubernetes.io/part-of: slimfaas
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: scaler
          app.kubernetes.io/part-of: slimfaas
    ports:
    - port: 3263
    - port: 4222
  - ports:
    - port: 9090
  podSelector:
    matchLabels:
      app.kubernetes.io/component: queue
      app.kubernetes.io/part-of: slimfaas
  policyTypes:
  - Ingress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
  namespace: slimfaas-system
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: queue
          app.kubernetes.io/part-of: slimfaas
    ports:
    - port: 3264
  - ports:
    - port: 9090
  podSelector:
    matchLabels:
      app.kubernetes.io/component: scaler
      app.kubernetes.io/part-of: slimfaas
  policyTypes:
  - Ingress
