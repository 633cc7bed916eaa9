#!/usr/bin/env bash
# Usage: emulate.sh QEMU PROGRAMS SUPERVISOR DIRECTORY
# Fills DIRECTORY with scripts that run the programs in PROGRAMS under QEMU, such as qemu-aarch64. The tests take it as
# SLIMFAAS_BIN. This needs neither root nor binfmt_misc.
#
# SUPERVISOR is this machine's bin/local, because Debian 12's QEMU does not let a process become a child subreaper.
set -euo pipefail
qemu=$(command -v "$1") || {
  echo "emulate: $1 is not on the PATH. Install Debian's package qemu-user." >&2
  exit 1
}
programs=$(cd "$2" && pwd)
mkdir -p "$4"
cp "$3" "$4/local" # a copy, because it looks for the programs next to its own file
for program in edge queue scaler slimfaas; do
  printf '#!/bin/bash\nexec %q %q "$@"\n' "$qemu" "$programs/$program" >"$4/$program"
  chmod +x "$4/$program"
done
