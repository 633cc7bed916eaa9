#!/usr/bin/env bash
# Usage: check-go.sh VERSION
# Checks that Go can build the workspace, which needs VERSION or newer, and otherwise says what to do.
output=$(go list -m 2>&1) && exit
printf '%s\n' "${output##*$'\n'}" "SlimFaas needs Go $1 or newer in your PATH. Install it from https://go.dev/dl/." >&2
exit 1
