# The policy denies scaling in the namespaces that its bindings select. Add a binding to protect more namespaces.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: slimfaas-scale}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [deployments/scale, statefulsets/scale]}
  matchConditions:
    - name: the-scaler
      expression: "request.userInfo.username.startsWith('system:serviceaccount:') && request.userInfo.username.endsWith(':slimfaas-scaler')"
  validations:
    - expression: "false"
      message: "SlimFaas may not scale in this namespace. Where it should, label the namespace slimfaas.io/functions=true"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: slimfaas-scale-kubernetes}
spec:
  policyName: slimfaas-scale
  validationActions: [Deny]
  matchResources:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: [kube-system, kube-public, kube-node-lease]}
        - {key: slimfaas.io/functions, operator: NotIn, values: ["true"]}
