{{- define "slimfaas.jobRules" -}}
- {apiGroups: [batch], resources: [cronjobs], verbs: [get, list, watch]}
- {apiGroups: [batch], resources: [jobs], verbs: [get, list, watch, create, delete]}
- {apiGroups: [""], resources: [pods/log], verbs: [get]}
# The service accounts that pods of jobs may have, by name. "use" is a verb of the policy slimfaas-jobs alone.
- {apiGroups: [""], resources: [serviceaccounts], resourceNames: [default], verbs: [use]}
{{- end }}
{{- if .Values.jobs }}
{{- $role := dict "root" . "name" "slimfaas-jobs" "rules" (include "slimfaas.jobRules" .) }}
{{ include "slimfaas.scalerRoles" $role }}
{{- $watched := append (.Values.watchNamespaces | default list) .Release.Namespace }}
{{- $name := printf "slimfaas-job-accounts.%s" .Release.Namespace }}
{{- range $namespace, $accounts := .Values.jobServiceAccounts }}
{{- /* An empty list of resourceNames would allow every account. */}}
{{- if $accounts }}
{{- if not (or (has $namespace $watched) (has "*" $watched)) }}
{{- fail (printf "jobServiceAccounts has the namespace %s, which is not watched: add it to watchNamespaces" $namespace) }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ quote $name }}, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: slimfaas}}
rules:
  - {apiGroups: [""], resources: [serviceaccounts], resourceNames: {{ toJson $accounts }}, verbs: [use]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ quote $name }}, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: slimfaas}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler, namespace: {{ quote $.Release.Namespace }}}]
{{- end }}
{{- end }}
---
# Whoever may create Jobs may run any pod, so these policies limit what the scaler creates and deletes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: "slimfaas-jobs.{{ .Release.Namespace }}", labels: {app.kubernetes.io/part-of: slimfaas}}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [batch], apiVersions: [v1], operations: [CREATE], resources: [jobs]}
  matchConditions:
    - name: the-scaler
      expression: "request.userInfo.username.startsWith('system:serviceaccount:{{ .Release.Namespace }}:') && request.userInfo.username.endsWith(':slimfaas-scaler')"
  variables:
    - {name: pod, expression: "object.spec.template.spec"}
    - {name: containers, expression: "variables.pod.containers + (has(variables.pod.initContainers) ? variables.pod.initContainers : [])"}
    - {name: volumes, expression: "has(variables.pod.volumes) ? variables.pod.volumes : []"}
    - {name: account, expression: "has(variables.pod.serviceAccountName) && variables.pod.serviceAccountName != '' ? variables.pod.serviceAccountName : 'default'"}
  validations:
    - expression: "has(object.metadata.labels) && 'slimfaas.io/runs-of' in object.metadata.labels && object.metadata.labels['slimfaas.io/runs-of'] == request.userInfo.username.split(':')[2]"
      message: the scaler may only create Jobs with its label slimfaas.io/runs-of
    - expression: "!(has(variables.pod.hostNetwork) && variables.pod.hostNetwork) && !(has(variables.pod.hostPID) && variables.pod.hostPID) && !(has(variables.pod.hostIPC) && variables.pod.hostIPC)"
      message: pods of SlimFaas' jobs may not use hostNetwork, hostPID or hostIPC
    - expression: "variables.containers.all(c, !has(c.securityContext) || (!(has(c.securityContext.privileged) && c.securityContext.privileged) && !(has(c.securityContext.capabilities) && has(c.securityContext.capabilities.add) && c.securityContext.capabilities.add.exists(a, a != 'NET_BIND_SERVICE'))))"
      message: containers of SlimFaas' jobs may not be privileged, nor add capabilities but NET_BIND_SERVICE
    - expression: "variables.volumes.all(v, !has(v.hostPath))"
      message: pods of SlimFaas' jobs may not have hostPath volumes
    - expression: "variables.volumes.all(v, !(has(v.persistentVolumeClaim) && v.persistentVolumeClaim.claimName.startsWith('data-slimfaas-')))"
      message: jobs may not mount the data of the queue (data-slimfaas-…)
    - expression: "authorizer.group('').resource('serviceaccounts').namespace(request.namespace).name(variables.account).check('use').allowed()"
      messageExpression: "'jobs of SlimFaas may not use the service account ' + variables.account + ': list it in the chart value jobServiceAccounts, or bind a Role of your own to the scaler, with the rule: - {apiGroups: [\"\"], resources: [serviceaccounts], resourceNames: [' + variables.account + '], verbs: [use]}'"
    # The certificates and keys of SlimFaas itself.
    - expression: >-
        variables.volumes.all(v,
          !(has(v.secret) && has(v.secret.secretName) && v.secret.secretName.startsWith('slimfaas-')) &&
          !(has(v.projected) && has(v.projected.sources) && v.projected.sources.exists(s, has(s.secret) && has(s.secret.name) && s.secret.name.startsWith('slimfaas-')))) &&
        variables.containers.all(c,
          !(has(c.envFrom) && c.envFrom.exists(e, has(e.secretRef) && has(e.secretRef.name) && e.secretRef.name.startsWith('slimfaas-'))) &&
          !(has(c.env) && c.env.exists(e, has(e.valueFrom) && has(e.valueFrom.secretKeyRef) && has(e.valueFrom.secretKeyRef.name) && e.valueFrom.secretKeyRef.name.startsWith('slimfaas-'))))
      message: jobs may not read the Secrets of SlimFaas itself (slimfaas-…)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: "slimfaas-jobs.{{ .Release.Namespace }}", labels: {app.kubernetes.io/part-of: slimfaas}}
spec:
  policyName: slimfaas-jobs.{{ .Release.Namespace }}
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: "slimfaas-jobs-delete.{{ .Release.Namespace }}", labels: {app.kubernetes.io/part-of: slimfaas}}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [batch], apiVersions: [v1], operations: [DELETE], resources: [jobs]}
  matchConditions:
    - name: the-scaler
      expression: "request.userInfo.username.startsWith('system:serviceaccount:{{ .Release.Namespace }}:') && request.userInfo.username.endsWith(':slimfaas-scaler')"
  validations:
    - expression: "has(oldObject.metadata.labels) && 'slimfaas.io/runs-of' in oldObject.metadata.labels && oldObject.metadata.labels['slimfaas.io/runs-of'] == request.userInfo.username.split(':')[2]"
      message: the scaler may only delete Jobs that it created
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: "slimfaas-jobs-delete.{{ .Release.Namespace }}", labels: {app.kubernetes.io/part-of: slimfaas}}
spec:
  policyName: slimfaas-jobs-delete.{{ .Release.Namespace }}
  validationActions: [Deny]
{{- end }}
