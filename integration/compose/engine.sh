#!/usr/bin/env bash
# Usage: engine.sh COMMAND [ARGUMENTS]
# Runs a command with a private container engine. Needs root and Debian's docker.io. With ENGINE=podman it uses
# Debian's podman, which also serves the `docker` command. With CURRENT_ENGINES, the directory that .ci/engines prints,
# the version there replaces the installed one, and Docker uses the containerd image store.
#
# The engine and the command run in new network, mount and PID namespaces. They cannot change the host's firewall or
# conflict with its ports, and everything they start exits with them, even after kill -9. Images, containers and
# volumes are kept in memory (about 500 MB) so that a busy disk does not distort measurements. ENGINE_DIR holds the
# socket and the log, and defaults to a temporary directory.
set -euo pipefail

if [ "${ENGINE_INSIDE:-}" != yes ]; then
  if [ "$(id -u)" != 0 ]; then
    echo "engine.sh: a private engine needs root. To test on a running engine instead, start it, and free port 30021." >&2
    exit 1
  fi
  keep=${ENGINE_DIR:-}
  ENGINE_DIR=${keep:-$(mktemp -d /var/tmp/slimfaas-engine.XXXXXX)}
  export ENGINE_DIR ENGINE_INSIDE=yes
  status=0
  unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@" || status=$?
  [ -n "$keep" ] || rm -rf "$ENGINE_DIR"
  exit "$status"
fi

ip link set lo up
run=$ENGINE_DIR/run
rm -rf "$run"
mkdir -p "$run" "$ENGINE_DIR/data"
mount -t tmpfs -o size=4g slimfaas-engine "$ENGINE_DIR/data"
export DOCKER_HOST=unix://$run/docker.sock
packages=${CURRENT_ENGINES:+$CURRENT_ENGINES/${ENGINE:-docker}}
if [ -n "$packages" ]; then
  mount -t overlay -o "ro,lowerdir=$packages/usr:/usr" slimfaas-engine /usr
  export CONTAINERS_CONF_OVERRIDE=$run/containers.conf
  printf '[engine]\nruntime = "runc"\n' >"$CONTAINERS_CONF_OVERRIDE" # Podman's crun refuses hybrid cgroups
fi
# Restart the engine whenever a test stops it, unless the test has created the file "hold". Tests may write the
# private /etc/docker/daemon.json.
serve_docker() {
  mkdir -p /etc/docker
  mount -t tmpfs slimfaas-engine /etc/docker
  while dockerd ${packages:+--feature containerd-snapshotter=true} \
    --host "$DOCKER_HOST" --data-root "$ENGINE_DIR/data" --exec-root "$run/exec" --pidfile "$run/pid" --log-level warn \
    --default-address-pool base=172.31.0.0/16,size=24 --bip 172.31.255.1/24 >>"$ENGINE_DIR/engine.log" 2>&1; do
    [ ! -e "$run/over" ] || break
    while [ -e "$run/hold" ]; do sleep 0.2; done
  done
}
# Podman uses its default directories, so that the `podman` command finds the same containers. Bind mounts make them
# private to this mount namespace.
serve_podman() {
  for place in /var/lib/containers /etc/containers/networks /run; do
    mkdir -p "$place" "$ENGINE_DIR/data$place"
    mount --bind "$ENGINE_DIR/data$place" "$place"
  done
  while :; do
    podman --cgroup-manager cgroupfs system service --time 0 "$DOCKER_HOST" >>"$ENGINE_DIR/engine.log" 2>&1 &
    echo $! >"$run/pid"
    wait $! || true
    # Only a test that holds it back gets it again, because its exit code does not tell a stop from a failure.
    [ -e "$run/hold" ] || break
    while [ -e "$run/hold" ]; do sleep 0.2; done
  done
}
: >"$ENGINE_DIR/engine.log"
"serve_${ENGINE:-docker}" &
engine=$!
for _ in $(seq 300); do
  if docker version >/dev/null 2>&1; then break; fi
  if ! kill -0 "$engine" 2>/dev/null; then
    echo "engine.sh: the engine has ended; the end of its log:" >&2
    tail -n 20 "$ENGINE_DIR/engine.log" >&2
    exit 1
  fi
  sleep 0.2
done
echo "engine.sh: ${ENGINE:-docker} $(docker info -f '{{.ServerVersion}}, storage {{.Driver}} {{index .DriverStatus 0}}')," \
  "Compose $(${COMPOSE:-docker-compose} version --short 2>&1)" >&2
status=0
"$@" || status=$?
touch "$run/over"
kill "$(cat "$run/pid")"
wait "$engine" || true
exit "$status"
