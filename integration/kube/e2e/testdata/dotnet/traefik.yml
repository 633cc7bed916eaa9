# An Ingress controller that terminates TLS with its default certificate.
apiVersion: v1
kind: Namespace
metadata: {name: traefik}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik-of-migration-test}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: default, namespace: traefik}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik, namespace: traefik}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: traefik}}
  template:
    metadata: {labels: {app.kubernetes.io/name: traefik}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: traefik
          image: slimfaas/traefik:dev
          args:
            - --providers.kubernetesingress
            - --entrypoints.websecure.address=:8443
            - --entrypoints.websecure.http.tls
            - --global.checknewversion=false
            - --global.sendanonymoususage=false
          readinessProbe: {tcpSocket: {port: 8443}, periodSeconds: 1}
