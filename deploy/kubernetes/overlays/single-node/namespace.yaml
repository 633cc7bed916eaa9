# SlimFaas meets the "restricted" Pod Security Standard, but your functions may not, so violations only warn.
apiVersion: v1
kind: Namespace
metadata:
  name: slimfaas
  labels: {app.kubernetes.io/component: namespace, pod-security.kubernetes.io/warn: restricted, pod-security.kubernetes.io/audit: restricted}
