# The commands of every day. The others stand in the targets.mk of the folder they belong to, and all run from here.
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

# The toolchain is pinned: see ADR 1.
export GOTOOLCHAIN := go1.26.12
MODULES  := shared edge queue scaler deploy integration
VERSION  ?= $(shell git describe --tags --match 'v*' --always --dirty 2>/dev/null || echo dev)
MANIFEST ?= deploy/local/slimfaas.local.yaml
STATE    ?= .slimfaas/local
comma    := ,

include deploy/targets.mk .tools/targets.mk
include integration/targets.mk $(addprefix integration/,$(addsuffix /targets.mk,bench web compose kube))
include deploy/release/targets.mk

.PHONY: run build test test-long lint generate up down help help-all FORCE
run: build ## run the local stack in the foreground: MANIFEST=a.yaml[,b.yaml] STATE=dir
	@exec bin/local $(foreach f,$(subst $(comma), ,$(MANIFEST)),-f $(f)) --state $(STATE)
build: programs ## build bin/slimfaas, the command for people, and the programs that run
test: unit integration-short ## test the packages, then real processes
test-long: integration-long ## the tests on real processes which take long
lint: linters ## formatters, vet, linters, and references of pages and comments that lead nowhere
generate: protobuf docs ## generated code and pages
up: compose-up ## the whole system in containers (docs/guides/docker.md): EDGES=3 for three edges, each on its own port
down: compose-down ## end the containers and keep their data; COMPOSE_DOWN=-v removes the data, too

list_targets = awk -F':.*\#\# ' 'FNR == 1 && NR > 1 { print FILENAME } /^[a-z0-9-]+:.*\#\# / { printf "  %-17s %s\n", $$1, $$2 }'
help: ## list these targets
	@$(list_targets) Makefile
help-all: ## list every target, by folder
	@$(list_targets) $(MAKEFILE_LIST)
FORCE:
