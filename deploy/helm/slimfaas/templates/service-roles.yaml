{{- define "slimfaas.serviceRules" -}}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [create, update, delete]}
- {apiGroups: [""], resources: [endpoints], verbs: [get, delete]}
{{- end }}
{{- $watched := .Values.watchNamespaces | default (list .Release.Namespace) }}
{{- $name := printf "slimfaas-services.%s" .Release.Namespace }}
{{- if or (.Values.routedServices).enabled (and (.Values.routedServices).namespaces (has "*" $watched)) }}
# A namespace opts in by binding this role with a RoleBinding. Never bind it with a ClusterRoleBinding.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ quote $name }}, labels: {app.kubernetes.io/part-of: slimfaas}}
rules:
  {{- include "slimfaas.serviceRules" . | nindent 2 }}
{{- end }}
{{- range $namespace := (.Values.routedServices).namespaces }}
{{- if not (or (has $namespace $watched) (has "*" $watched)) }}
{{- fail (printf "routedServices.namespaces has %s, which is not watched: add it to watchNamespaces" $namespace) }}
{{- end }}
---
# This role lets the scaler divert every Service in the namespace, so it is never granted cluster-wide.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ quote $name }}, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: slimfaas}}
rules:
  {{- include "slimfaas.serviceRules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ quote $name }}, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: slimfaas}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: {{ quote $.Release.Namespace }}}]
{{- end }}
