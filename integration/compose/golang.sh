#!/usr/bin/env bash
# Usage: golang.sh IMAGE
# Builds a substitute for the golang:1.27 image from this machine's toolchain, shell and module cache. It works
# offline, so the source build in deploy/Dockerfile can be tested where images cannot be pulled.
set -euo pipefail
cd "$(dirname "$0")/../.."

goroot=$(go env GOROOT)
modules=$(go env GOMODCACHE)
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
mkdir -p "$root"/{bin,root,tmp,usr/local,go/pkg/mod/cache/download}

# Use hard links where possible: these trees are several hundred megabytes. A failed attempt leaves its directories
# behind, and -T keeps the second one from copying into them.
copy() { cp -alT "$1" "$2" 2>/dev/null || cp -aT "$1" "$2"; }
mkdir "$root/usr/local/go"
for part in bin src pkg lib go.env VERSION; do copy "$goroot/$part" "$root/usr/local/go/$part"; done

for program in sh mkdir ln; do
  path=$(readlink -f "$(command -v $program)")
  cp "$path" "$root/bin/$program"
  for library in $(ldd "$path" | grep -o '/[^ ]*'); do
    mkdir -p "$root$(dirname "$library")"
    cp -L "$library" "$root$library"
  done
done

# Include modules that no program imports, because Go checks whether two modules provide the same package. Skip
# those that were never downloaded: they are not needed, and the test engine has no network.
{ GOPROXY=off go list -e -m -f '{{if not .Main}}{{.Dir}}{{end}}' all 2>/dev/null || true; } | grep . | sort -u | while read -r dir; do
  if [ "${dir#"$modules"}" = "$dir" ]; then continue; fi
  mkdir -p "$root/go/pkg/mod$(dirname "${dir#"$modules"}")"
  copy "$dir" "$root/go/pkg/mod${dir#"$modules"}"
done
(cd "$modules/cache/download" && find . -path ./sumdb -prune -o \( -name '*.mod' -o -name '*.info' -o -name '*.ziphash' -o -name list \) -print0 |
  tar -c --null -T -) | tar -x -C "$root/go/pkg/mod/cache/download"

tar -c -C "$root" . | docker import \
  --change 'ENV PATH=/usr/local/go/bin:/bin GOPATH=/go GOPROXY=off GOSUMDB=off GOTOOLCHAIN=local HOME=/root' - "$1"
