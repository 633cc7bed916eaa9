#!/usr/bin/env bash
# Runs a test binary for `go test -exec`, and fails if it opens a socket or starts a program. It needs Linux and strace.
# As on macOS, the path of the temporary directory goes through a symbolic link.
set -euo pipefail
temp=$(mktemp -d)
trap 'rm -rf "$temp"' EXIT
mkdir "$temp/private"
ln -s private "$temp/link"
TMPDIR=$temp/link strace -f -qq --seccomp-bpf -e signal=none -e trace=socket,socketpair,execve -o "$temp/calls" "$@"
# The first call starts the binary itself.
if grep -m 3 -E '(socket|socketpair|execve)\(' <(tail -n +2 "$temp/calls"); then
  echo "these tests use sockets or processes: remove their package from .tools/portable/packages.txt"
  exit 1
fi
