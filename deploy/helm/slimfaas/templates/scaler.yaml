{{- define "slimfaas.scalerEnv" -}}
- {name: SCALER_ORCHESTRATOR, value: kubernetes}
- {name: SCALER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: SCALER_OWN_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
- {name: SCALER_API_ADVERTISE, value: "$(POD_IP):3264"}
- name: SCALER_QUEUE_API
  value: {{ include "slimfaas.queueURLs" (list . "https://%s:3263") }}
- name: SCALER_BUS_URLS
  value: {{ include "slimfaas.queueURLs" (list . "tls://%s:4222") }}
- {name: SCALER_SECRETS_DIR, value: /secrets}
# A connection to the API server that is dead is noticed after 8 s instead of 45.
- {name: HTTP2_READ_IDLE_TIMEOUT_SECONDS, value: "5"}
- {name: HTTP2_PING_TIMEOUT_SECONDS, value: "3"}
- name: GOMEMLIMIT
  value: {{ include "slimfaas.goMemory" (list .Values.scaler.resources "200MiB") }}
{{- with .Values.watchNamespaces }}
- {name: SCALER_NAMESPACES, value: {{ join "," . | quote }}}
{{- end }}
{{- with .Values.defaultNamespace }}
{{- $watched := append ($.Values.watchNamespaces | default list) $.Release.Namespace }}
{{- if not (or (has . $watched) (has "*" $watched)) }}
{{- fail (printf "defaultNamespace is %s, which is not watched: add it to watchNamespaces" .) }}
{{- end }}
- {name: SCALER_DEFAULT_NAMESPACE, value: {{ quote . }}}
{{- end }}
{{- with include "slimfaas.servicePorts" . }}
- {name: SCALER_SERVICE_PORTS, value: {{ quote . }}}
{{- end }}
{{- end }}

{{- $scaler := .Values.scaler }}
# The scaler lists here the workloads that it has scaled to zero. There is no data field, so that an upgrade keeps the list.
apiVersion: v1
kind: ConfigMap
metadata:
  name: slimfaas-sleeping
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
---
{{ include "slimfaas.disruptionBudget" (list . "scaler") }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: slimfaas-scaler
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
spec:
  replicas: {{ $scaler.replicas }}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector:
    matchLabels: {{ include "slimfaas.selector" "scaler" }}
  template:
    metadata:
      {{- include "slimfaas.podMetadata" (list . "scaler") | nindent 6 }}
    spec:
      {{- include "slimfaas.scheduling" (list . "scaler") | trim | nindent 6 }}
      serviceAccountName: slimfaas-scaler
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ dig "terminationGracePeriodSeconds" 30 $scaler | int }}
      securityContext: {{ include "slimfaas.podSecurityContext" (list . "scaler") }}
      containers:
        - name: scaler
          image: {{ include "slimfaas.image" (list . "scaler") }}
          env:
            {{- include "slimfaas.env" (list (include "slimfaas.scalerEnv" .) $scaler.env) | nindent 12 }}
          ports:
            - {name: api, containerPort: 3264}
            - {name: admin, containerPort: 9090}
          startupProbe: {httpGet: {path: /health, port: admin}, periodSeconds: 1, failureThreshold: 60}
          readinessProbe: {httpGet: {path: /ready, port: admin}, periodSeconds: 2, timeoutSeconds: 2}
          livenessProbe: {httpGet: {path: /health, port: admin}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          securityContext: {{ include "slimfaas.containerSecurityContext" (list . "scaler") }}
          resources: {{ $scaler.resources | default (fromYaml "{requests: {cpu: 100m, memory: 48Mi}, limits: {memory: 256Mi}}") | toJson }}
          volumeMounts:
            - {name: secrets, mountPath: /secrets, readOnly: true}
            {{- with $scaler.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - {{ include "slimfaas.internalTLS" (list . "scaler") | indent 16 | trim }}
              - secret:
                  name: slimfaas-bus
                  items: [{key: bus-scaler.seed, path: bus-scaler.seed}, {key: token-scaler, path: token-scaler}, {key: token-queue, path: token-queue}]
        {{- with $scaler.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
