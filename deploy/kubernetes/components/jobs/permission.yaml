apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: slimfaas-jobs, labels: {app.kubernetes.io/part-of: slimfaas}}
rules:
  - {apiGroups: [batch], resources: [cronjobs], verbs: [get, list, watch]}
  - {apiGroups: [batch], resources: [jobs], verbs: [get, list, watch, create, delete]}
  - {apiGroups: [""], resources: [pods/log], verbs: [get]}
  # The service accounts that job pods may use. Only the policy slimfaas-jobs checks the verb "use".
  - {apiGroups: [""], resources: [serviceaccounts], resourceNames: [default], verbs: [use]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-jobs, labels: {app.kubernetes.io/part-of: slimfaas}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: slimfaas-jobs}
subjects: [{kind: ServiceAccount, name: slimfaas-scaler}]
