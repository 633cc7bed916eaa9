#!/usr/bin/env bash
# Says whether Go programs can be built with the race detector here. It prints "-race", with "CC=clang" behind it where only clang
# compiles; where nothing does, it prints nothing and tells on standard error why.
#
# The detector needs cgo, so a C compiler with the C library's headers. Only a program that was built and has run shows all of that.
set -euo pipefail
go=$(go env GOROOT)/bin/go # the one that the workspace uses
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
printf 'module probe\n' >"$dir/go.mod"
printf 'package main\nfunc main() {}\n' >"$dir/main.go"
works() { (cd "$dir" && env GOWORK=off GOFLAGS= "$@" "$go" build -race -trimpath -o probe . && ./probe) 2>"$dir/why"; }

if works; then
  echo "-race"
elif [ -z "${CC:-}" ] && [ "${CGO_ENABLED:-1}" != 0 ] && command -v clang >/dev/null && works CC=clang; then
  echo "-race CC=clang"
else
  if [ "${CGO_ENABLED:-1}" = 0 ]; then
    why="CGO_ENABLED=0 is set"
  elif ! command -v ${CC:-gcc} >/dev/null; then
    why="there is no C compiler (${CC:-gcc})"
  else
    why="${CC:-gcc} builds no Go program with it: $(grep -v '^#' "$dir/why" | head -n 1)"
  fi
  echo "The race detector is left out: $why." >&2
fi
