apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs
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
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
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
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler-own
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
  resources:
  - pods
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
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: slimfaas-certs
subjects:
- kind: ServiceAccount
  name: slimfaas-certs
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: slimfaas-scaler
subjects:
- kind: ServiceAccount
  name: slimfaas-scaler
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-scaler-own
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: slimfaas-scaler-own
subjects:
- kind: ServiceAccount
  name: slimfaas-scaler
  namespace: {{ .Release.Namespace }}
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas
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
spec:
  {{- if not .Values.edge.autoscaled }}
  replicas: {{ .Values.edge.replicas }}
  {{- end }}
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
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - env:
        {{- with .Values.edge.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
          value: 30s
        - name: GOMEMLIMIT
          value: {{ include "slimfaas.goMemory" (list .Values.edge.resources "400MiB") }}
        image: "{{ .Values.registry }}/edge:{{ .Values.tag | default .Chart.AppVersion }}"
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
            path: /ready
            port: admin
          periodSeconds: 1
          timeoutSeconds: 2
        resources:
          {{- with .Values.edge.resources }}
          {{- toYaml . | nindent 10 }}
          {{- else }}
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 64Mi
          {{- end }}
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
      terminationGracePeriodSeconds: 80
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
spec:
  replicas: {{ .Values.scaler.replicas }}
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
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - env:
        {{- with .Values.scaler.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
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
          value: {{ include "slimfaas.goMemory" (list .Values.scaler.resources "200MiB") }}
        image: "{{ .Values.registry }}/scaler:{{ .Values.tag | default .Chart.AppVersion }}"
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
          {{- with .Values.scaler.resources }}
          {{- toYaml . | nindent 10 }}
          {{- else }}
          limits:
            memory: 256Mi
          requests:
            cpu: 100m
            memory: 48Mi
          {{- end }}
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
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: queue
                  app.kubernetes.io/part-of: slimfaas
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - env:
        {{- with .Values.queue.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        - name: QUEUE_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: QUEUE_MEMBERS
          value: slimfaas-queue-0=slimfaas-queue-0.slimfaas-queue:3262:3263:6222,slimfaas-queue-1=slimfaas-queue-1.slimfaas-queue:3262:3263:6222,slimfaas-queue-2=slimfaas-queue-2.slimfaas-queue:3262:3263:6222
        - name: QUEUE_SECRETS_DIR
          value: /secrets
        - name: GOMEMLIMIT
          value: {{ include "slimfaas.goMemory" (list .Values.queue.resources "1300MiB") }}
        image: "{{ .Values.registry }}/queue:{{ .Values.tag | default .Chart.AppVersion }}"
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
          {{- with .Values.queue.resources }}
          {{- toYaml . | nindent 10 }}
          {{- else }}
          limits:
            memory: 1536Mi
          requests:
            cpu: 100m
            memory: 64Mi
          {{- end }}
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
  - metadata:
      labels:
        app.kubernetes.io/name: slimfaas
        app.kubernetes.io/part-of: slimfaas
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: {{ .Values.queue.storage }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs-renew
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
          {{- with .Values.nodeSelector }}
          nodeSelector:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.imagePullSecrets }}
          imagePullSecrets:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          containers:
          - args:
            - certs
            - renew
            image: "{{ .Values.registry }}/scaler:{{ .Values.tag | default .Chart.AppVersion }}"
            name: certs
            resources:
              limits:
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
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: queue
      app.kubernetes.io/part-of: slimfaas
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: batch/v1
kind: Job
metadata:
  labels:
    app.kubernetes.io/name: slimfaas
    app.kubernetes.io/part-of: slimfaas
  name: slimfaas-certs-{{ .Values.tag | default .Chart.AppVersion | lower | replace "_" "-" | trunc 48 | trimAll "-." }}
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
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - args:
        - certs
        - init
        image: "{{ .Values.registry }}/scaler:{{ .Values.tag | default .Chart.AppVersion }}"
        name: certs
        resources:
          limits:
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
