# Most targets are in the targets.mk of their directory. All are run from here, and `make help` lists the everyday ones.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

required_go := $(shell sed -n 's/^go //p' go.work)
# Go compiles every package again for each combination of these settings, so all targets use the same one. Only race
# builds use cgo. user_go_env restores the user's settings.
user_go_env := CGO_ENABLED='$(CGO_ENABLED)' GOFLAGS='$(GOFLAGS)'
user_go_flags := $(or $(GOFLAGS),$(shell GOWORK=off GOTOOLCHAIN=local go env GOFLAGS 2>/dev/null))
# The linters run go vet. Run by go test, it would analyze all dependencies again.
export GOFLAGS := $(filter-out -trimpath -vet=off,$(user_go_flags)) -trimpath -vet=off
export CGO_ENABLED := 0
MODULES  := shared edge queue scaler deploy integration
VERSION  ?= $(shell git describe --tags --match 'v*' --always --dirty 2>/dev/null || echo dev)
demo     := deploy/local/slimfaas.local.yaml
MANIFEST ?= $(demo)
STATE    ?= .slimfaas/local
comma    := ,
# root is quoted for the shell, because the path of the clone may contain spaces.
root     := "$(CURDIR)"

include deploy/targets.mk .tools/targets.mk
include integration/targets.mk $(addprefix integration/,$(addsuffix /targets.mk,bench web compose kube transparency))
include deploy/release/targets.mk .tools/site/targets.mk

.PHONY: run test generate help help-all check-go FORCE
run: build ## run the local stack in the foreground: MANIFEST=a.yaml[,b.yaml] STATE=dir
	@IFS=, read -ra files <<<"$(MANIFEST)" && files=("$${files[@]/#\~/$$HOME}") && state="$(STATE)" && \
	  exec env $(user_go_env) $(if $(filter-out $(demo),$(MANIFEST)),,deploy/local/demo.sh) \
	  bin/local "$${files[@]/#/-f=}" --state "$${state/#\~/$$HOME}"
tests := $(if $(filter Linux,$(shell uname -s)),unit-short smoke,unit-portable)
test: build $(tests) ## run the short unit tests, and smoke tests on one real stack; on macOS, only the portable ones
generate: protobuf docs ## regenerate code and reference pages

check-go:
	@.tools/check-go.sh $(required_go)

everyday := run|build|install|test|test-race|test-long|lint|generate|up|down|help|help-all
print_target = printf "  %-17s %s\n", $$1, $$2
help: ## list the everyday targets
	@awk -F':.*## ' '/^($(everyday)):.*## / { $(print_target) }' $(MAKEFILE_LIST)
help-all: ## list all targets, by directory
	@awk -F':.*## ' 'FNR == 1 && NR > 1 { print FILENAME } /^[a-z0-9-]+:.*## / { $(print_target) }' $(MAKEFILE_LIST)
FORCE:
