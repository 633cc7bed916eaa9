# A Helm 4 plugin that patches a chart's output with Kustomize (docs/guides/kubernetes-applications.md).
apiVersion: v1
type: postrenderer/v1
name: slimfaas-patch
version: 0.1.0
runtime: subprocess
runtimeConfig:
  platformCommand:
    - command: ${HELM_PLUGIN_DIR}/patch.sh
