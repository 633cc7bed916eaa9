{{- /*
slimfaas.podMetadata (list ROOT COMPONENT) is the metadata of a component's pods. A component's labels and annotations are added to
the top-level ones. The chart's own labels take precedence, because selectors depend on them.
*/}}
{{- define "slimfaas.podMetadata" -}}
{{- $all := (first .).Values -}}
{{- $component := last . -}}
{{- $own := get $all $component | default dict -}}
{{- $labels := dict "app.kubernetes.io/name" "slimfaas" "app.kubernetes.io/part-of" "slimfaas" "app.kubernetes.io/component" $component -}}
{{- if eq $component "edge" }}{{ $_ := set $labels "app" "slimfaas" }}{{ end -}}
labels: {{ merge $labels ($own.podLabels | default dict) ($all.podLabels | default dict) | toJson }}
{{- with merge dict ($own.podAnnotations | default dict) ($all.podAnnotations | default dict) }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{- /*
slimfaas.scheduling (list ROOT COMPONENT) is the part of a pod's spec that says where it runs. A component's value replaces the
top-level one. Edges, scalers and queue nodes avoid their own kind, unless the affinity has a podAntiAffinity.
*/}}
{{- define "slimfaas.scheduling" -}}
{{- $all := (first .).Values -}}
{{- $component := last . -}}
{{- $own := get $all $component | default dict -}}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $own $field | default (get $all $field) }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- $affinity := $own.affinity | default $all.affinity | default dict | deepCopy }}
{{- if has $component (list "edge" "queue" "scaler") }}
{{- $selector := dict "matchLabels" (include "slimfaas.selector" $component | fromYaml) }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
{{- $preset := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
{{- if eq ($own.podAntiAffinityPreset | default "soft") "hard" }}
{{- $preset = dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) }}
{{- end }}
{{- $_ := set $affinity "podAntiAffinity" ($affinity.podAntiAffinity | default $preset) }}
{{- with $own.topologySpreadConstraints | default $all.topologySpreadConstraints }}
topologySpreadConstraints:
  {{- range . }}
  - {{ set (deepCopy .) "labelSelector" (.labelSelector | default $selector) | toJson }}
  {{- end }}
{{- end }}
{{- end }}
{{- with $affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- end }}

{{- /*
slimfaas.env (list BUILTIN USER) is a container's variables. BUILTIN is a YAML list. A user's variable replaces the built-in one
of the same name in its place, so that $(NAME) references keep working. The user's other variables come first.
*/}}
{{- define "slimfaas.env" -}}
{{- $builtin := first . | fromYamlArray -}}
{{- $user := last . | default list -}}
{{- $builtinNames := list -}}
{{- range $builtin }}{{ $builtinNames = append $builtinNames .name }}{{ end -}}
{{- $overrides := dict -}}
{{- $env := list -}}
{{- range $user -}}
{{- if has .name $builtinNames }}{{ $_ := set $overrides .name . }}{{ else }}{{ $env = append $env . }}{{ end -}}
{{- end -}}
{{- range $builtin }}{{ $env = append $env (get $overrides .name | default .) }}{{ end -}}
{{ toYaml $env }}
{{- end }}

{{- define "slimfaas.containerSecurityContext" -}}
{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}
