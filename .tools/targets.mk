# Linters, generators, and the care of modules. The Makefile of the root includes this file.
.PHONY: linters vuln tools protobuf docs tidy pins last-release apidiff verify
# LINT_PREBUILT=dir uses the golangci-lint in that directory instead of building the pinned version.
# The linter is faster if it collects garbage less often.
golangci = GOGC=$${GOGC:-400} GOMEMLIMIT=$${GOMEMLIMIT:-3GiB} \
  "$(or $(LINT_PREBUILT),$(CURDIR)/bin/tools)/golangci-lint" run --config $(root)/.golangci.yml
# Cached findings contain absolute paths. With those of another checkout, the exclusions by path would not match.
linters: export GOLANGCI_LINT_CACHE := $(CURDIR)/bin/lint-cache
linters: check-go $(if $(LINT_PREBUILT),,bin/tools/golangci-lint)
	@cd integration && go run ./docs check
	@test -z "$$(gofmt -l $(MODULES))" || { gofmt -l $(MODULES); exit 1; }
	@echo "== $(MODULES)" && $(golangci) $(MODULES:%=./%/...) # one run analyzes their common dependencies once
	@for m in $(SEPARATE_MODULES); do \
	  echo "== $$m"; (cd $$m && GOWORK=off $(golangci) ./...); done
govulncheck = go run golang.org/x/vuln/cmd/govulncheck@latest $(if $(VULNDB),-db "file://$(abspath $(VULNDB))")
vuln: ## run govulncheck if its database is reachable; VULNDB=dir uses a local copy
	@if [ -n "$(VULNDB)" ]; then [ -f "$(VULNDB)/index/db.json" ] || \
	  { echo "vuln: VULNDB=$(VULNDB) has no index/db.json, so it is no vulnerability database"; exit 1; }; \
	elif ! curl -fsm 5 -o /dev/null https://vuln.go.dev/index/db.json; then \
	  echo "vuln: the vulnerability database cannot be reached from here; nothing checked" \
	    "(VULNDB=dir takes it from a folder)"; exit 0; \
	fi; \
	for m in $(MODULES); do (cd $$m && $(govulncheck) ./...); done

tools: bin/tools/buf bin/tools/protoc-gen-go bin/tools/golangci-lint bin/tools/apidiff ## build the pinned tools from source
bin/tools/buf: .tools/buf/go.mod
	@mkdir -p bin/tools && cd .tools/buf && GOWORK=off go build -o ../../bin/tools/ tool
bin/tools/protoc-gen-go: .tools/protoc/go.mod
	@mkdir -p bin/tools && cd .tools/protoc && GOWORK=off go build -o ../../bin/tools/ tool
bin/tools/apidiff: .tools/apidiff/go.mod
	@mkdir -p bin/tools && cd .tools/apidiff && GOWORK=off go build -o ../../bin/tools/ tool
bin/tools/golangci-lint: .tools/lint/go.mod
	@echo "building golangci-lint: the first time it takes some minutes"
	@mkdir -p bin/tools && cd .tools/lint && GOWORK=off go build -o ../../bin/tools/ tool

protobuf: bin/tools/buf bin/tools/protoc-gen-go
	@cd shared && PATH=$(root)/bin/tools:"$$PATH" ../bin/tools/buf generate
docs: docs-api ## generate the reference pages from the code
	@{ cat integration/docs/configuration.header.txt; \
	  for p in edge queue scaler; do printf '\n## %s\n\n' $$p; (cd $$p && go run . config-doc); done; \
	  printf '\n## slimfaas, all in one container\n\nThe all-in-one image also reads all the settings above.\n\n'; \
	  (cd deploy && go run ./local/allinone config-doc); } | (cd integration && go run ./docs settings) > docs/configuration.md
	@go run ./deploy/internal/refdoc
	@UPDATE=1 go test -count=1 -run TestManualShowsThePolicy ./edge/internal/access
	@UPDATE=1 go test -count=1 -run '^TestCommandReference$$' ./deploy/slimfaas
.PHONY: docs-api
docs-api: ## generate the OpenAPI document, the HTTP API reference and the page of problem types
	@(cd edge && go run . surface) | (cd integration && go run ./openapi/generate ..)
tidy: ## run go mod tidy in each module
	@.tools/modules.sh tidy
pins: ## pin the modules to each other at HEAD for `go install`; a workflow runs this after a merge
	@.tools/modules.sh pins
LAST_RELEASE := 28d79283
last-release:
	@echo $(LAST_RELEASE)
apidiff: bin/tools/apidiff ## fail if the exported Go API is incompatible with that of LAST_RELEASE
	@.tools/apidiff/check.sh $(LAST_RELEASE)
verify: tidy generate apidiff ## check that generated files are current, each module builds alone, and the Go API is compatible
	@cd integration && go run ./docs check
	@.tools/modules.sh vet
	@git diff --exit-code --stat -- . || { echo "verify: run 'make generate tidy' and commit the result"; exit 1; }
