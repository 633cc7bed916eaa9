apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-functions, labels: {app.kubernetes.io/part-of: slimfaas}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: slimfaas-functions}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: slimfaas-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-deletion-cost, labels: {app.kubernetes.io/part-of: slimfaas}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: slimfaas-deletion-cost}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: slimfaas-system}]
