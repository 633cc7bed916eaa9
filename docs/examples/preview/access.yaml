# Lets this example's scaler manage the workloads of the preview.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: slimfaas-functions, namespace: preview-42}
rules:
  - {apiGroups: [""], resources: [pods, services], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments/scale, statefulsets/scale], verbs: [get, patch]}
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [events], verbs: [list, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-functions, namespace: preview-42}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: slimfaas-functions}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: slimfaas-previews}]
