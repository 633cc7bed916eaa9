#!/bin/sh
# Restores the SlimFaas queue in NAMESPACE from a backup, for overlays and the Helm chart alike (docs/operations/queue.md).
# It stops the queue, restores every node's volume in a temporary pod, and starts the queue again. Each volume keeps its old data
# in a directory before-restore-*. After a failure, run it again.
# With --salvage instead of a file, it restores what is intact in the volume of a damaged single node.
set -eu

if [ $# -ne 2 ] || { [ "$2" != --salvage ] && { [ ! -f "$2" ] || [ ! -s "$2" ]; }; }; then
  echo "usage: $0 NAMESPACE BACKUP-FILE (written by 'queue backup'), or $0 NAMESPACE --salvage" >&2
  exit 2
fi
namespace=$1
backup=$2

k() { kubectl --namespace "$namespace" "$@"; }
pod_field() { k get statefulset slimfaas-queue -o "jsonpath={.spec.template.spec$1}"; }

spec=$(pod_field '')
container=$(pod_field '.containers[?(@.name=="queue")]')
members=$(pod_field '.containers[?(@.name=="queue")].env[?(@.name=="QUEUE_MEMBERS")].value')
nodes=$(echo "$members" | tr , '\n' | cut -d= -f1)
count=$(echo "$nodes" | grep -c .) || { echo "the StatefulSet slimfaas-queue has no QUEUE_MEMBERS" >&2; exit 1; }

if [ "$backup" = --salvage ] && [ "$count" -ne 1 ]; then
  echo "--salvage is for a single node. This queue has $count, so replace the damaged volume (docs/operations/queue-recovery.md)." >&2
  exit 1
fi

# A missing claim would leave the restore pod pending, so check before anything is stopped.
for node in $nodes; do
  k get persistentvolumeclaim "data-$node" >/dev/null
done

restored=0
explain_failure() {
  if [ "$restored" -eq 0 ]; then
    echo "The queue is stopped. Run this script again. If the backup was refused, the old data is still in place, and this starts it:"
    echo "  kubectl -n $namespace scale statefulset slimfaas-queue --replicas=$count"
  else
    echo "The queue is stopped, and only $restored of $count nodes are restored. Run this script again before you start it."
  fi >&2
}

k scale statefulset slimfaas-queue --replicas=0
trap explain_failure EXIT
for node in $nodes; do
  k delete pod "$node" --ignore-not-found --timeout=5m
done

# The temporary pod is the node's own pod with other arguments and no labels. It also has the node's name, which sets QUEUE_NAME
# and keeps the StatefulSet from starting the node meanwhile.
run_queue() {
  k run "$node" --stdin --rm --quiet --restart=Never --image=replaced --pod-running-timeout=5m --override-type=json --overrides='[
    {"op": "replace", "path": "/spec", "value": '"$spec"'},
    {"op": "add", "path": "/spec/restartPolicy", "value": "Never"},
    {"op": "add", "path": "/spec/volumes/-", "value": {"name": "data", "persistentVolumeClaim": {"claimName": "data-'"$node"'"}}},
    {"op": "add", "path": "/spec/containers", "value": ['"$container"']},
    {"op": "add", "path": "/spec/containers/0/args", "value": ['"$1"']},
    {"op": "add", "path": "/spec/containers/0/stdin", "value": true},
    {"op": "add", "path": "/spec/containers/0/stdinOnce", "value": true},
    {"op": "add", "path": "/spec/containers/0/startupProbe", "value": null},
    {"op": "add", "path": "/spec/containers/0/readinessProbe", "value": null},
    {"op": "add", "path": "/spec/containers/0/livenessProbe", "value": null}
  ]'
}
for node in $nodes; do
  if [ "$backup" = --salvage ]; then
    run_queue '"backup", "--force", "--salvage", "/data", "/data/salvaged.backup"' </dev/null
    run_queue '"restore", "--move-aside", "/data/salvaged.backup"' </dev/null
  else
    run_queue '"restore", "--move-aside", "-"' <"$backup"
  fi
  restored=$((restored + 1))
done

trap - EXIT
k scale statefulset slimfaas-queue --replicas="$count"
k rollout status statefulset slimfaas-queue --timeout=10m
