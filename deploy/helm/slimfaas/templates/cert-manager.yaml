{{- if (.Values.certManager).enabled }}
# A CA for the internal links, and one certificate per program.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: slimfaas-self-signed, namespace: {{ quote .Release.Namespace }}}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: slimfaas-authority, namespace: {{ quote .Release.Namespace }}}
spec:
  isCA: true
  commonName: SlimFaas internal links
  secretName: slimfaas-authority
  duration: 87600h
  # With a new key, programs that were renewed after the CA would reject the others.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: slimfaas-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: slimfaas, namespace: {{ quote .Release.Namespace }}}
spec: {ca: {secretName: slimfaas-authority}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: slimfaas-edge, namespace: {{ quote .Release.Namespace }}}
spec:
  secretName: slimfaas-edge-tls
  dnsNames: [edge]
  usages: [server auth, client auth]
  duration: 2160h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {name: slimfaas}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: slimfaas-queue, namespace: {{ quote .Release.Namespace }}}
spec:
  secretName: slimfaas-queue-tls
  dnsNames: [queue, slimfaas-queue-0, slimfaas-queue-1, slimfaas-queue-2, slimfaas-queue-3, slimfaas-queue-4, slimfaas-queue-5, slimfaas-queue-6]
  usages: [server auth, client auth]
  duration: 2160h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {name: slimfaas}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: slimfaas-scaler, namespace: {{ quote .Release.Namespace }}}
spec:
  secretName: slimfaas-scaler-tls
  dnsNames: [scaler]
  usages: [server auth, client auth]
  duration: 2160h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {name: slimfaas}
{{- end }}
