#!/bin/sh
# Restores the SlimFaas queue in NAMESPACE from a backup, for overlays and the Helm chart alike (docs/operations/queue.md).
# It stops the queue, restores every node's volume in a temporary pod, and starts the queue again. Each volume keeps its old data
# in a directory before-restore-*. After a failure, it says how to continue.
# Instead of a file, it takes (docs/operations/queue-recovery.md):
#   --salvage            to restore what is intact in the volume of a damaged single node
#   --salvage SURVIVOR   to restore that node's data on all nodes, after a majority is lost
#   --inspect NODE...    to stop the queue and describe those nodes' data, in order to choose the survivor
set -eu

case $#:${2:-} in
1:* | 0:* | 2:--inspect) is_valid=false ;;
[23]:--salvage | *:--inspect) is_valid=true ;;
2:*) if [ -f "$2" ] && [ -s "$2" ]; then is_valid=true; else is_valid=false; fi ;;
*) is_valid=false ;;
esac
if ! $is_valid; then
  echo "usage: $0 NAMESPACE BACKUP-FILE (written by 'queue backup')" >&2
  echo "       $0 NAMESPACE --salvage [SURVIVOR]" >&2
  echo "       $0 NAMESPACE --inspect NODE..." >&2
  exit 2
fi
namespace=$1
backup=$2
shift 2
survivors=$*

k() { kubectl --namespace "$namespace" "$@"; }
pod_field() { k get statefulset slimfaas-queue -o "jsonpath={.spec.template.spec$1}"; }
fail() { echo "$1" >&2 && exit 1; }

spec=$(pod_field '')
container=$(pod_field '.containers[?(@.name=="queue")]')
members=$(pod_field '.containers[?(@.name=="queue")].env[?(@.name=="QUEUE_MEMBERS")].value')
nodes=$(echo "$members" | tr , '\n' | cut -d= -f1)
count=$(echo "$nodes" | grep -c .) || fail "the StatefulSet slimfaas-queue has no QUEUE_MEMBERS"

if [ "$backup" = --salvage ] && [ "$count" -ne 1 ] && [ -z "$survivors" ]; then
  fail "This queue has $count nodes. If it has a leader, replace the damaged volume. If most nodes are lost, name the survivor after --salvage (docs/operations/queue-recovery.md)."
fi
for node in "$@"; do
  echo "$nodes" | grep -qxF -- "$node" || fail "'$node' is not a node of this queue, which has: $(echo "$nodes" | xargs)"
done
# One node may lack accepted calls that a majority has, and may be down while the others have a leader.
if [ -n "$survivors" ] && [ "$count" -ne 1 ]; then
  for node in $nodes; do
    if k exec "$node" -c queue -- /queue status --json 2>/dev/null | grep -q '"Leader": *"[^"]'; then
      fail "The queue has a leader, so its majority is not lost. Replace the damaged volume instead, or restore a backup (docs/operations/queue-recovery.md)."
    fi
  done
fi

# A missing claim would leave the restore pod pending, so check before anything is stopped. The StatefulSet needs a
# moment to replace a claim that has just been deleted.
has_claim() {
  claim=$(k get persistentvolumeclaim "data-$1" --ignore-not-found -o 'jsonpath={.metadata.name}{.metadata.deletionTimestamp}') || exit
  [ "$claim" = "data-$1" ]
}
for node in $nodes; do
  attempts=0
  until has_claim "$node"; do
    attempts=$((attempts + 1))
    [ $attempts -lt 30 ] || fail "The claim data-$node is missing or being deleted. Scale the StatefulSet slimfaas-queue to $count and delete the pod $node, so that it gets a new one."
    sleep 2
  done
done

restored=0
waiting_pod=
unfinished_file=
start_command="kubectl -n $namespace scale statefulset slimfaas-queue --replicas=$count"
explain_failure() {
  [ -z "$waiting_pod" ] || k delete pod "$waiting_pod" --now --ignore-not-found >/dev/null || true
  [ -z "$unfinished_file" ] || rm -f "$unfinished_file"
  again="$0 $namespace $backup${survivors:+ $survivors}"
  if [ "$restored" -eq 0 ]; then
    echo "The queue is stopped. Run '$again'. If the backup was refused, the old data is still in place, and this starts it:"
    echo "  $start_command"
  else
    echo "The queue is stopped, and only $restored of $count nodes are restored. Run '$again' before you start it."
  fi >&2
}

k scale statefulset slimfaas-queue --replicas=0
trap explain_failure EXIT
trap 'exit 130' INT TERM
for node in $nodes; do
  k delete pod "$node" --ignore-not-found --timeout=5m
done

# The temporary pod is the node's own pod with other arguments and no labels. It also has the node's name, which sets QUEUE_NAME
# and keeps the StatefulSet from starting the node meanwhile. Further arguments go to kubectl run.
create_pod() {
  arguments=$1
  shift
  k run "$node" "$@" --quiet --restart=Never --image=replaced --pod-running-timeout=5m --override-type=json --overrides='[
    {"op": "replace", "path": "/spec", "value": '"$spec"'},
    {"op": "add", "path": "/spec/restartPolicy", "value": "Never"},
    {"op": "add", "path": "/spec/volumes/-", "value": {"name": "data", "persistentVolumeClaim": {"claimName": "data-'"$node"'"}}},
    {"op": "add", "path": "/spec/containers", "value": ['"$container"']},
    {"op": "add", "path": "/spec/containers/0/args", "value": ['"$arguments"']},
    {"op": "add", "path": "/spec/containers/0/stdin", "value": true},
    {"op": "add", "path": "/spec/containers/0/stdinOnce", "value": true},
    {"op": "add", "path": "/spec/containers/0/startupProbe", "value": null},
    {"op": "add", "path": "/spec/containers/0/readinessProbe", "value": null},
    {"op": "add", "path": "/spec/containers/0/livenessProbe", "value": null}
  ]'
}
run_queue() { create_pod "$1" --stdin --rm; }
# kubectl run can lose the beginning of the output, so commands whose output matters run with kubectl exec. The image has no
# shell, so their pod stays up by waiting for a backup that never comes.
start_waiting_pod() {
  waiting_pod=$node
  create_pod '"restore", "-"' >/dev/null
  k wait --for=condition=Ready "pod/$node" --timeout=5m >/dev/null
}
delete_waiting_pod() {
  k delete pod "$waiting_pod" --now >/dev/null
  waiting_pod=
}

if [ "$backup" = --inspect ]; then
  for node in $survivors; do
    start_waiting_pod
    k exec "$node" -- /queue inspect /data || echo "$node could not be inspected, or has problems" >&2
    delete_waiting_pod
  done
  trap - EXIT
  echo "The queue is stopped, and its data is unchanged. Continue with '$0 $namespace --salvage SURVIVOR', or start it again:"
  echo "  $start_command"
  exit
fi
if [ -n "$survivors" ]; then
  node=$survivors
  unfinished_file=$(mktemp "$PWD/salvaged.backup.XXXXXX")
  start_waiting_pod
  k exec "$node" -- /queue backup --salvage /data - >"$unfinished_file"
  backup=$unfinished_file # a second attempt must use this file, because the survivor may be half restored by then
  unfinished_file=
  survivors=
  echo "saved the data of $node in $backup"
  delete_waiting_pod
fi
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
