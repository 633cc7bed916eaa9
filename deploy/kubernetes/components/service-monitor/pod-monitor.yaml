# One PodMonitor for all three programs: each serves /metrics on its port "admin".
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: slimfaas}
spec:
  selector:
    matchLabels: {app.kubernetes.io/part-of: slimfaas}
    matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [edge, queue, scaler]}]
  podTargetLabels: [app.kubernetes.io/component]
  podMetricsEndpoints: [{port: admin, path: /metrics, interval: 15s}]
