#!/usr/bin/env bash
# Usage: base.sh COMMIT (a full hash)
# Builds that commit's binaries into bin/base/COMMIT, where they are kept for later comparisons. The commit is checked
# out in a temporary Git worktree.
set -euo pipefail
cd "$(git -C "$(dirname "$0")" rev-parse --show-toplevel)"
commit=$1
[ ! -x "bin/base/$commit/local" ] || exit 0
mkdir -p bin/base
tree=$(mktemp -d "$PWD/bin/base/.tree-XXXXXX")
trap 'git worktree remove --force "$tree"' EXIT
git worktree prune
git worktree add --quiet --detach "$tree" "$commit"
echo "building the programs of $(git log -1 --format='%h (%s)' "$commit")"
env -u MAKEFLAGS -u MAKELEVEL -u VERSION make --no-print-directory -C "$tree" build
mv "$tree/bin" "bin/base/$commit"
