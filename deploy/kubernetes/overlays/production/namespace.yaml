apiVersion: v1
kind: Namespace
metadata:
  name: slimfaas-system
  labels: {app.kubernetes.io/component: namespace, pod-security.kubernetes.io/enforce: restricted}
