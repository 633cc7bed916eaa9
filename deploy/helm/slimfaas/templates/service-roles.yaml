{{- $watched := .Values.watchNamespaces | default (list .Release.Namespace) }}
{{- range $namespace := (.Values.routedServices).namespaces }}
{{- if not (or (has $namespace $watched) (has "*" $watched)) }}
{{- fail (printf "routedServices.namespaces has %s, which is not watched: add it to watchNamespaces" $namespace) }}
{{- end }}
{{- $name := printf "slimfaas-services.%s" $.Release.Namespace }}
---
# This role lets the scaler divert every Service in the namespace, so it is never granted cluster-wide.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ quote $name }}, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: slimfaas}}
rules:
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ quote $name }}, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: slimfaas}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: {{ quote $.Release.Namespace }}}]
{{- end }}
