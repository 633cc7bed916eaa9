apiVersion: v1
kind: Namespace
metadata: {name: preview} # kustomization.yaml sets the name
