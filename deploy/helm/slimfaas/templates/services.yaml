{{- $service := .Values.service | default dict }}
apiVersion: v1
kind: Service
metadata:
  name: slimfaas
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
  {{- with $service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- if ne ($service.type | default "ClusterIP") "ClusterIP" }}
  type: {{ $service.type }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy | default "Local" }}
  {{- end }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: edge}
  ports:
    - {name: http, port: 5000, targetPort: http}
    - {name: slimfaas-ws, port: 5003, targetPort: ws}
    {{- range $service.extraPorts }}
    - {{ toJson . }}
    {{- end }}
---
# The public routes plus the operators' routes. Callers are still checked.
apiVersion: v1
kind: Service
metadata:
  name: slimfaas-internal
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
spec:
  selector: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: edge}
  ports: [{name: internal, port: 5001, targetPort: internal}]
