apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: slimfaas-deletion-cost, labels: {app.kubernetes.io/part-of: slimfaas}}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-deletion-cost, labels: {app.kubernetes.io/part-of: slimfaas}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: slimfaas-deletion-cost}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler}]
---
# "patch pods" alone would allow changing a running pod's image. This policy limits the scaler to one annotation.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: slimfaas-deletion-cost, labels: {app.kubernetes.io/part-of: slimfaas}}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods]}
  matchConditions:
    - name: the-scaler
      expression: "request.userInfo.username.startsWith('system:serviceaccount:') && request.userInfo.username.endsWith(':slimfaas-scaler')"
  variables:
    - {name: before, expression: "has(oldObject.metadata.annotations) ? oldObject.metadata.annotations : {}"}
    - {name: after, expression: "has(object.metadata.annotations) ? object.metadata.annotations : {}"}
  validations:
    - expression: "object.spec == oldObject.spec"
      message: the scaler may not change a pod
    - expression: "has(object.metadata.labels) == has(oldObject.metadata.labels) && (!has(object.metadata.labels) || object.metadata.labels == oldObject.metadata.labels)"
      message: the scaler may not change a pod's labels
    - expression: "variables.after.all(k, k == 'controller.kubernetes.io/pod-deletion-cost' || (k in variables.before && variables.before[k] == variables.after[k])) && variables.before.all(k, k == 'controller.kubernetes.io/pod-deletion-cost' || k in variables.after)"
      message: the scaler may change no annotation but controller.kubernetes.io/pod-deletion-cost
    # Owner references and finalizers control when a pod is deleted.
    - expression: "has(object.metadata.ownerReferences) == has(oldObject.metadata.ownerReferences) && (!has(object.metadata.ownerReferences) || object.metadata.ownerReferences == oldObject.metadata.ownerReferences)"
      message: the scaler may not change a pod's owners
    - expression: "has(object.metadata.finalizers) == has(oldObject.metadata.finalizers) && (!has(object.metadata.finalizers) || object.metadata.finalizers == oldObject.metadata.finalizers)"
      message: the scaler may not change a pod's finalizers
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: slimfaas-deletion-cost, labels: {app.kubernetes.io/part-of: slimfaas}}
spec:
  policyName: slimfaas-deletion-cost
  validationActions: [Deny]
