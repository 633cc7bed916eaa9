# The scaler's permissions on functions, in all namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: slimfaas-functions}
rules:
  - {apiGroups: [""], resources: [pods, services], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch]}
  - {apiGroups: [apps], resources: [deployments/scale, statefulsets/scale], verbs: [get, patch]}
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, list, watch]}
  # The scaler records Events on workloads, and lists them to learn why a StatefulSet gets no pods.
  - {apiGroups: [""], resources: [events], verbs: [list, create]}
  # Annotations on Namespaces hold the defaults of their functions, and mark previews.
  - {apiGroups: [""], resources: [namespaces], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: slimfaas-functions}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: slimfaas-functions}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: slimfaas-system}]
