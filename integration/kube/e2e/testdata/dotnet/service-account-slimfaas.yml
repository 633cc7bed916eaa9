# The names of the RBAC objects in the demo of SlimFaas for .NET. The stand-in for its program needs no permissions.
apiVersion: v1
kind: Namespace
metadata: {name: slimfaas-demo}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: slimfaas, namespace: slimfaas-demo}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: deployment-statefulset-manager, namespace: slimfaas-demo}
rules: [{apiGroups: [apps], resources: [deployments, statefulsets], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-deployment-statefulset-manager, namespace: slimfaas-demo}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: deployment-statefulset-manager}
subjects: [{kind: ServiceAccount, name: slimfaas, namespace: slimfaas-demo}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: endpoints-viewer, namespace: slimfaas-demo}
rules: [{apiGroups: [""], resources: [endpoints], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: slimfaas-endpoints-viewer, namespace: slimfaas-demo}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: endpoints-viewer}
subjects: [{kind: ServiceAccount, name: slimfaas, namespace: slimfaas-demo}]
