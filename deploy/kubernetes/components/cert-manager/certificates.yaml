# A CA for this installation, and one certificate per program. A certificate names the program's role, not a host.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: slimfaas-self-signed}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: slimfaas-authority}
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
metadata: {name: slimfaas}
spec: {ca: {secretName: slimfaas-authority}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: slimfaas-edge}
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
metadata: {name: slimfaas-queue}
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
metadata: {name: slimfaas-scaler}
spec:
  secretName: slimfaas-scaler-tls
  dnsNames: [scaler]
  usages: [server auth, client auth]
  duration: 2160h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {name: slimfaas}
