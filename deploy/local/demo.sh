#!/usr/bin/env bash
# Usage: demo.sh COMMAND... --state DIRECTORY
# Becomes the supervisor of `make run`, and adds commands to try to its output once the demo is ready.
set -eu
state=${!#}
[[ $state == /* ]] || state=$PWD/$state

print_commands() {
  local url=$1 second_url slimfaas async_call
  second_url=http://127.0.0.1:$(awk '/"internal"/ {print $2 + 0; exit}' "$state/ports.json")
  slimfaas="SLIMFAAS_URL=$second_url $(printf %q "$PWD/bin/slimfaas")"
  async_call="curl -si -X POST $url/async-function/fibonacci1/fibonacci/30 | grep -Eom1 '[0-9a-f-]{36}' | xargs -I{} curl -s '$url/async-calls/{}?wait=60s'"
  cat <<EOF

The demo runs $edges, three queue nodes and two scalers. Paste these commands into another terminal.

# A sync call. SlimFaas holds it for the 3 s in which the function starts, as Server-Timing shows.
curl -i $url/function/slow-start/hello/world

# An async call gets 202 and an ID at once. The rest of the line waits for its outcome.
$async_call

# An event goes to every ready replica of its two subscribers, as the response shows.
curl -H 'Prefer: return=representation' -d hello $url/publish-event/fibo-public

# A private function gets 404 on this public port, even from your machine. The response names the port that serves it.
curl -i $url/function/fibonacci4/hello/world

# A job runs a command. The rest of the line waits for its output, which only the internal port shows.
curl -s -H 'Content-Type: application/json' -d '{"Args":["30"]}' $url/job/fibonacci | cut -d '"' -f 4 | xargs -I{} curl -s '$second_url/job/fibonacci/{}?wait=60s'

# The cluster: its edges, its queue nodes, and which queue node and which scaler lead.
$slimfaas cluster

EOF
  [[ $edges == 'one edge' ]] || cat <<EOF
# The second edge serves the same functions on its own port.
curl -i ${url%:*}:$second_edge_port/function/fibonacci3/hello/world

EOF
  cat <<EOF
# Kill the queue's leader. The other two nodes elect a new one, and the next async call succeeds.
kill -9 \$(cut -d ' ' -f 1 $(printf %q "$state")/pids/\$($slimfaas cluster | awk '/^queue leader/ {print \$3}').pid) && $async_call

# The dashboard shows all of this as it happens. This opens it in your browser.
$slimfaas open

EOF
}

copy_output() {
  local line url=
  while IFS= read -r line; do
    printf '%s\n' "$line"
    case $line in
    'ready '*) url=${line#ready } ;;
    *'press Ctrl-C to stop') print_commands "$url" ;;
    esac
  done
}

# `slimfaas up` takes this port if it starts while the first one is in use.
second_edge_port=30022
if (: <>/dev/tcp/127.0.0.1/$second_edge_port) 2>/dev/null; then
  edges='one edge'
  echo "port $second_edge_port is in use, so the demo runs one edge instead of two"
else
  edges='two edges'
  set -- "$1" -f=deploy/local/two-edges.yaml "${@:2}"
fi

# The supervisor must be make's child, because make passes SIGTERM only to that. The reader must not be the
# supervisor's child, because each would wait for the other to exit. So the reader starts in a subshell that exits.
temp=$(mktemp -d)
mkfifo "$temp/output"
(copy_output <"$temp/output" &)
exec >"$temp/output"
rm -r "$temp"
exec "$@"
