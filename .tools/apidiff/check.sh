#!/usr/bin/env bash
# Fails if the exported Go API of a module is incompatible with that of a commit: check.sh COMMIT.
# accepted.txt lists the findings that break no caller, each under a comment with the reason.
set -euo pipefail
cd "$(dirname "$0")/../.."
path=github.com/slimfaas/slimfaas
modules="shared edge queue scaler deploy integration"
apidiff=$PWD/bin/tools/apidiff
export CGO_ENABLED=0 GOFLAGS=-trimpath # as in make build, to share its cache

commit=$(git rev-parse --verify --quiet "$1^{commit}") ||
  { echo "apidiff: this clone does not have the commit $1. Run: git fetch --unshallow" >&2; exit 1; }
baseline=$PWD/bin/api/$commit
if [ ! -d "$baseline" ]; then
  old=$(mktemp -d)
  trap 'rm -rf "$old"' EXIT
  git archive "$commit" | tar -x -C "$old"
  mkdir -p "$old/api" bin/api
  for module in $modules; do (cd "$old/$module" && "$apidiff" -m -w "$old/api/$module" "$path/$module"); done
  mv "$old/api" "$baseline"
fi

status=0
for module in $modules; do
  findings=$(cd "$module" && "$apidiff" -m -incompatible "$baseline/$module" "$path/$module")
  if sed -n "s|^- |$module: |p" <<<"$findings" | grep -vxFf .tools/apidiff/accepted.txt; then status=1; fi
done
if [ $status != 0 ]; then
  echo "apidiff: these changes break programs written against $1. Keep the old name in deprecated.go." >&2
fi
exit $status
