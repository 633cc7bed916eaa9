# Certificates and tokens protect the same links, also where the network plugin ignores policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: slimfaas-queue
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}}}]
      ports: [{port: 3262}, {port: 3263}, {port: 4222}, {port: 6222}]
    - from:
        - {podSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: edge}}}
        - {podSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: scaler}}}
      ports: [{port: 3263}, {port: 4222}]
    - ports: [{port: 9090}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: slimfaas-scaler
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: scaler}}
  policyTypes: [Ingress]
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: queue}}}]
      ports: [{port: 3264}]
    - ports: [{port: 9090}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: slimfaas-edge
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "slimfaas.labels" . }}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: edge}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 5000}, {port: 5001}, {port: 5003}, {port: 9090}]
    # Edges call each other's workers.
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/part-of: slimfaas, app.kubernetes.io/component: edge}}}]
      ports: [{port: 5004}]
    {{- range compact (list (include "slimfaas.servicePorts" .) .Values.edge.listenPorts) }}
    - ports: {{ include "slimfaas.policyPorts" . }}
    {{- end }}
