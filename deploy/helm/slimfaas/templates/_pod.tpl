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

{{- /*
slimfaas.overrideFields (list ROOT COMPONENT VALUE DEFAULTS) is DEFAULTS with the fields of the top-level VALUE, and then those of
the component's. A null removes a field. mergeOverwrite would not do that.
*/}}
{{- define "slimfaas.overrideFields" -}}
{{- $all := (first .).Values -}}
{{- $name := index . 2 -}}
{{- $result := last . -}}
{{- range $values := list $all (get $all (index . 1) | default dict) -}}
{{- range $field, $value := get $values $name | default dict -}}
{{- if kindIs "invalid" $value }}{{ $_ := unset $result $field }}{{ else }}{{ $_ := set $result $field $value }}{{ end -}}
{{- end -}}
{{- end -}}
{{ toJson $result }}
{{- end }}

{{- /* slimfaas.podSecurityContext (list ROOT COMPONENT) is the security context of a component's pods. */}}
{{- define "slimfaas.podSecurityContext" -}}
{{- $defaults := fromYaml "{runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, seccompProfile: {type: RuntimeDefault}}" -}}
{{- if ne (last .) "certs" }}{{ $_ := set $defaults "fsGroup" 65532 }}{{ end -}}
{{- if eq (last .) "queue" }}{{ $_ := set $defaults "fsGroupChangePolicy" "OnRootMismatch" }}{{ end -}}
{{ include "slimfaas.overrideFields" (concat . (list "podSecurityContext" $defaults)) }}
{{- end }}

{{- /* slimfaas.containerSecurityContext (list ROOT COMPONENT) is the security context of a component's container. */}}
{{- define "slimfaas.containerSecurityContext" -}}
{{- $defaults := fromYaml "{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}" -}}
{{ include "slimfaas.overrideFields" (concat . (list "securityContext" $defaults)) }}
{{- end }}
