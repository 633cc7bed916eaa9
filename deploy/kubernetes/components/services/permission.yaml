# This role lets the scaler divert every Service in a namespace. Bind it with a RoleBinding, never with a ClusterRoleBinding:
# kubectl create rolebinding slimfaas-services -n shop --clusterrole=slimfaas-services --serviceaccount=slimfaas-system:slimfaas-scaler
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: slimfaas-services, labels: {app.kubernetes.io/part-of: slimfaas}}
rules:
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [create, update, delete]}
  - {apiGroups: [""], resources: [endpoints], verbs: [get, delete]}
