# Everyday targets. The others are in the targets.mk of their directory, and all are run from here.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

# Go compiles every package again for each combination of these settings, so all targets use the same one. Only race
# builds use cgo. user_go_env restores the user's settings.
user_go_env := CGO_ENABLED='$(CGO_ENABLED)' GOFLAGS='$(GOFLAGS)'
user_go_flags := $(or $(GOFLAGS),$(shell GOWORK=off GOTOOLCHAIN=local go env GOFLAGS 2>/dev/null))
# The linters run go vet. Run by go test, it would analyze all dependencies again.
export GOFLAGS := $(filter-out -trimpath -vet=off,$(user_go_flags)) -trimpath -vet=off
export CGO_ENABLED := 0
MODULES  := shared edge queue scaler deploy integration
# These have dependencies that the workspace does without.
SEPARATE_MODULES := deploy/release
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

.PHONY: run build install test test-race test-long lint generate up down help help-all check-go FORCE
run: build ## run the local stack in the foreground: MANIFEST=a.yaml[,b.yaml] STATE=dir
	@IFS=, read -ra files <<<"$(MANIFEST)" && files=("$${files[@]/#\~/$$HOME}") && state="$(STATE)" && \
	  exec env $(user_go_env) $(if $(filter-out $(demo),$(MANIFEST)),,deploy/local/demo.sh) \
	  bin/local "$${files[@]/#/-f=}" --state "$${state/#\~/$$HOME}"
build: programs ## build the slimfaas command and the server programs into bin/
install: install-command ## install the slimfaas command into Go's bin directory, or into GOBIN
tests := $(if $(filter Linux,$(shell uname -s)),unit-short smoke,unit-portable)
test: build $(tests) ## run the short unit tests, and smoke tests on one real stack; on macOS, only the portable ones
test-race: unit smoke integration-quick integration-race manual ## run all unit and end-to-end tests with the race detector, and the examples of the manual
test-long: integration-long ## run the long integration tests
lint: linters ## run formatters, vet and linters, and check for broken references in docs and comments
generate: protobuf docs ## regenerate code and reference pages
up: compose-up ## run SlimFaas in containers (docs/reference/docker.md): EDGES=3 for three edges, each on its own port
down: compose-down ## stop the containers and keep their data; COMPOSE_DOWN=-v also removes the data

check-go:
	@.tools/check-go.sh

list_targets = awk -F':.*\#\# ' 'FNR == 1 && NR > 1 { print FILENAME } /^[a-z0-9-]+:.*\#\# / { printf "  %-17s %s\n", $$1, $$2 }'
help: ## list these targets
	@$(list_targets) Makefile
help-all: ## list all targets, by directory
	@$(list_targets) $(MAKEFILE_LIST)
FORCE:
