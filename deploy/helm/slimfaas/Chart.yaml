apiVersion: v2
name: slimfaas
description: Scale HTTP services to zero and wake them on demand. Installs the same objects as deploy/kubernetes.
type: application
version: 0.1.0
appVersion: dev
kubeVersion: ">=1.28.0-0"
