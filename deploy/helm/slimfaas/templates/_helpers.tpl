{{- /*
The templates mirror deploy/kubernetes, and `make chart` compares the two.
`helm upgrade --reuse-values` ignores values.yaml, so the templates repeat the default of every value that an earlier chart lacks.
*/}}

{{- define "slimfaas.labels" -}}
{app.kubernetes.io/name: slimfaas, app.kubernetes.io/part-of: slimfaas}
{{- end }}

{{- /* slimfaas.selector COMPONENT is the labels that select a component's pods. */}}
{{- define "slimfaas.selector" -}}
{app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: {{ . }}}
{{- end }}

{{- /* slimfaas.image (list ROOT PROGRAM) is a program's image. */}}
{{- define "slimfaas.image" -}}
{{- $root := first . -}}
{{- $image := printf "%s/%s:%s" $root.Values.registry (last .) ($root.Values.tag | default $root.Chart.AppVersion) -}}
{{ list $image (get $root.Values (last .)).digest | compact | join "@" | quote }}
{{- end }}

{{- define "slimfaas.hasAdmissionPolicies" -}}
{{ if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}true{{ end }}
{{- end }}

{{- /* slimfaas.disruptionBudget (list ROOT COMPONENT) lets a node drain evict one of a component's pods at a time. */}}
{{- define "slimfaas.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: slimfaas-{{ last . }}
  namespace: {{ quote (first .).Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ include "slimfaas.selector" (last .) }}
{{- end }}

{{- /*
slimfaas.queueURLs (list ROOT FORMAT) lists the queue nodes that edges and scalers connect to. Three are enough: while a majority of
five is up, so is one of the first three. Growing to five therefore restarts no edge.
*/}}
{{- define "slimfaas.queueURLs" -}}
{{- $urls := list -}}
{{- range $i := until (int (min 3 ((first .).Values.queue.replicas | default 3))) -}}
{{- $urls = append $urls (printf (last $) (printf "slimfaas-queue-%d.slimfaas-queue" $i)) -}}
{{- end -}}
{{ join "," $urls | quote }}
{{- end }}

{{- /* slimfaas.internalTLS (list ROOT PROGRAM) is the projected volume source of a program's certificate for internal links. */}}
{{- define "slimfaas.internalTLS" -}}
{{- $program := last . -}}
secret:
  {{- if ((first .).Values.certManager).enabled }}
  name: slimfaas-{{ $program }}-tls
  items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
  {{- else }}
  name: slimfaas-tls
  items: [{key: ca.crt, path: ca.crt}, {key: {{ $program }}.crt, path: tls.crt}, {key: {{ $program }}.key, path: tls.key}]
  {{- end }}
{{- end }}

{{- /* slimfaas.servicePorts ROOT is the edge ports for Services, or nothing if no Service may be routed. */}}
{{- define "slimfaas.servicePorts" -}}
{{ if or (.Values.routedServices).enabled (.Values.routedServices).namespaces }}{{ .Values.routedServices.ports | default "21000-21999" }}{{ end }}
{{- end }}

{{- /* slimfaas.policyPorts RANGES turns "20000-20999,5432" into the ports of a NetworkPolicy rule. */}}
{{- define "slimfaas.policyPorts" -}}
{{- $ports := list -}}
{{- range splitList "," (toString .) -}}
{{- $ends := splitList "-" (trim .) -}}
{{- $port := dict "port" (atoi (first $ends)) -}}
{{- if gt (len $ends) 1 }}{{ $_ := set $port "endPort" (atoi (last $ends)) }}{{ end -}}
{{- $ports = append $ports $port -}}
{{- end -}}
{{ toJson $ports }}
{{- end }}
