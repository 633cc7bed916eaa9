# Has cert-manager issue the certificates for internal connections. `scaler certs` still creates the bus keys and
# tokens. To use it, add "components: [../../components/cert-manager]" to an overlay.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [certificates.yaml]
patches:
  - target: {kind: Deployment, name: slimfaas-edge}
    patch: |
      - op: replace
        path: /spec/template/spec/volumes/1/projected/sources/0
        value: {secret: {name: slimfaas-edge-tls, items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]}}
  - target: {kind: StatefulSet, name: slimfaas-queue}
    patch: |
      - op: replace
        path: /spec/template/spec/volumes/1/projected/sources/0
        value: {secret: {name: slimfaas-queue-tls, items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]}}
  - target: {kind: Deployment, name: slimfaas-scaler}
    patch: |
      - op: replace
        path: /spec/template/spec/volumes/0/projected/sources/0
        value: {secret: {name: slimfaas-scaler-tls, items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]}}
