{{- if (.Values.podMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: slimfaas
  namespace: {{ quote .Release.Namespace }}
  {{- with .Values.podMonitor.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/part-of: slimfaas}
    matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [edge, queue, scaler]}]
  podTargetLabels: [app.kubernetes.io/component]
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      interval: {{ .Values.podMonitor.interval | default "15s" }}
{{- end }}
