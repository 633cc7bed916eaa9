{{- /*
slimfaas.scalerRoles (dict "root" ROOT "name" NAME "rules" YAML) grants rules to the scaler in its own namespace and in every watched
one. Objects outside the release's namespace carry that namespace in their name, so that two releases share nothing.
*/}}
{{- define "slimfaas.scalerRoles" -}}
{{- $own := .root.Release.Namespace -}}
{{- $watched := .root.Values.watchNamespaces | default list -}}
{{- $labels := .labels | default "{app.kubernetes.io/part-of: slimfaas}" -}}
{{- range $namespace := prepend $watched $own | uniq }}
{{- $kind := eq $namespace "*" | ternary "ClusterRole" "Role" }}
{{- $name := eq $namespace $own | ternary $.name (printf "%s.%s" $.name $own) }}
{{- $metadata := dict "name" $name "labels" (fromYaml $labels) }}
{{- if ne $namespace "*" }}{{ $_ := set $metadata "namespace" $namespace }}{{ end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  {{- toYaml $metadata | nindent 2 }}
rules:
  {{- $.rules | nindent 2 }}
  {{- if eq $namespace "*" }}{{ with $.clusterRules }}{{ nindent 2 . }}{{ end }}{{ end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  {{- toYaml $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: {{ quote $own }}}]
{{- end }}
{{- end }}
