# Ours meets "restricted"; functions beside it may not, so here it only warns.
apiVersion: v1
kind: Namespace
metadata:
  name: slimfaas
  labels: {app.kubernetes.io/component: namespace, pod-security.kubernetes.io/warn: restricted, pod-security.kubernetes.io/audit: restricted}
