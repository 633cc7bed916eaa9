# One preview. For the next one, change the namespace here and SlimFaas/Host in web.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: preview-42
resources: [namespace.yaml, web.yaml, db.yaml]
configMapGenerator:
  - {name: web, files: [app.py]}
