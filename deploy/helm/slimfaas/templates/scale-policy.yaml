{{- $policy := .Values.scalePolicy | default dict }}
{{- $protectSystem := and (has "*" (.Values.watchNamespaces | default list)) (dig "enabled" true $policy) }}
{{- if and $policy.labelledNamespaces (not (include "slimfaas.hasAdmissionPolicies" .)) }}
{{- fail "scalePolicy.labelledNamespaces needs Kubernetes 1.30 or newer: list the namespaces in watchNamespaces instead" }}
{{- end }}
{{- if and (or $protectSystem $policy.labelledNamespaces) (include "slimfaas.hasAdmissionPolicies" .) }}
# The policy denies scaling, and its bindings say in which namespaces.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: "slimfaas-scale.{{ .Release.Namespace }}"}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [deployments/scale, statefulsets/scale]}
  matchConditions:
    - name: the-scaler
      expression: "request.userInfo.username.startsWith('system:serviceaccount:{{ .Release.Namespace }}:') && request.userInfo.username.endsWith(':slimfaas-scaler')"
  validations:
    - expression: "false"
      message: "SlimFaas may not scale in this namespace. Where it should, label the namespace slimfaas.io/functions=true"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: "slimfaas-scale-kubernetes.{{ .Release.Namespace }}"}
spec:
  policyName: slimfaas-scale.{{ .Release.Namespace }}
  validationActions: [Deny]
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: [kube-system, kube-public, kube-node-lease]}
        - {key: slimfaas.io/functions, operator: NotIn, values: ["true"]}
{{- if $policy.labelledNamespaces }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: "slimfaas-scale-labelled.{{ .Release.Namespace }}"}
spec:
  policyName: slimfaas-scale.{{ .Release.Namespace }}
  validationActions: [Deny]
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: slimfaas.io/functions, operator: NotIn, values: ["true"]}
{{- end }}
{{- end }}
