{{- $autoscaling := .Values.edge.autoscaling | default dict }}
{{- if $autoscaling.enabled }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: slimfaas-edge
  namespace: {{ quote .Release.Namespace }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: slimfaas-edge}
  minReplicas: {{ $autoscaling.minReplicas | default 2 }}
  maxReplicas: {{ $autoscaling.maxReplicas | default 20 }}
  {{- with $autoscaling.behavior }}
  behavior: {{ toJson . }}
  {{- end }}
  metrics:
    {{- if $autoscaling.metrics }}
    {{- toYaml $autoscaling.metrics | nindent 4 }}
    {{- else if int $autoscaling.targetCPUUtilizationPercentage }}
    - type: Resource
      resource: {name: cpu, target: {type: Utilization, averageUtilization: {{ $autoscaling.targetCPUUtilizationPercentage }}}}
    {{- else }}
    - type: Resource
      resource: {name: cpu, target: {type: AverageValue, averageValue: 700m}}
    {{- end }}
{{- end }}
