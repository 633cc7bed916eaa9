# SlimFaas meets the "restricted" Pod Security Standard, but the demo functions do not, so violations only warn.
apiVersion: v1
kind: Namespace
metadata:
  name: slimfaas-demo
  labels: {pod-security.kubernetes.io/warn: restricted, pod-security.kubernetes.io/audit: restricted}
