{{- define "slimfaas.functionRules" -}}
- {apiGroups: [""], resources: [pods, services], verbs: [get, list, watch]}
- {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch]}
- {apiGroups: [apps], resources: [deployments/scale, statefulsets/scale], verbs: [get, patch]}
- {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, list, watch]}
# The scaler records Events on workloads, and lists them to learn why a StatefulSet gets no pods.
- {apiGroups: [""], resources: [events], verbs: [list, create]}
{{- if include "slimfaas.servicePorts" . }}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
{{- end }}
{{- end }}
{{- define "slimfaas.clusterRules" -}}
# Annotations on Namespaces hold the defaults of their functions, and mark previews.
- {apiGroups: [""], resources: [namespaces], verbs: [get, list, watch]}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: slimfaas-scaler
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
automountServiceAccountToken: false
{{- $rules := include "slimfaas.functionRules" . }}
{{ include "slimfaas.scalerRoles" (dict "root" . "name" "slimfaas-scaler" "rules" $rules "clusterRules" (include "slimfaas.clusterRules" .) "labels" (include "slimfaas.labels" .)) }}
---
# In its own namespace, the scaler also keeps its Lease and watches the pods of SlimFaas.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: slimfaas-scaler-own
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
rules:
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [slimfaas-scaler], verbs: [get, update]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [slimfaas-sleeping], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: slimfaas-scaler-own
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: slimfaas-scaler-own}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: {{ quote .Release.Namespace }}}]
