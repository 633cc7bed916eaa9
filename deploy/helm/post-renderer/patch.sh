#!/bin/sh
# patch.sh FILE applies FILE, a kustomization without resources, to the manifests on standard input.
set -eu
patches=${1:?name the file with your patches: --post-renderer-args FILE}
dir=$(mktemp -d)
trap 'rm -r "$dir"' EXIT
cat >"$dir/chart.yaml"
cat "$patches" >"$dir/kustomization.yaml"
printf '\nresources: [chart.yaml]\n' >>"$dir/kustomization.yaml"
kubectl kustomize "$dir"
