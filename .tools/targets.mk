# Linters, generators, and the care of modules. The Makefile of the root includes this file.
.PHONY: lint vuln protobuf docs docs-api tidy pins verify

# The tools, and their versions. The two generators match the libraries in shared/go.mod.
tool_buf                   := github.com/bufbuild/buf/cmd/buf@v1.76.0
tool_golangci-lint         := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
tool_govulncheck           := golang.org/x/vuln/cmd/govulncheck@v1.11.0
tool_protoc-gen-connect-go := connectrpc.com/connect/cmd/protoc-gen-connect-go@v1.21.1
tool_protoc-gen-go         := google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12
# go install ignores go.work, so it is told which Go the workspace uses. A linter cannot read the code of a newer one.
$(addprefix bin/tools/,buf golangci-lint govulncheck protoc-gen-connect-go protoc-gen-go): .tools/targets.mk go.work
	@echo "building $(@F): the first time it can take some minutes"
	@GOBIN=$(root)/bin/tools "$$(go env GOROOT)/bin/go" install $(tool_$(@F)) && touch $@

# The linter is faster if it collects garbage less often.
golangci = GOGC=$${GOGC:-400} GOMEMLIMIT=$${GOMEMLIMIT:-3GiB} \
  $(root)/bin/tools/golangci-lint run --config $(root)/.golangci.yml
# Cached findings contain absolute paths. With those of another checkout, the exclusions by path would not match.
lint: export GOLANGCI_LINT_CACHE := $(CURDIR)/bin/lint-cache
lint: check-go bin/tools/golangci-lint ## run formatters, vet and linters, and check for broken references in docs and comments
	@cd integration && go run ./docs check
	@test -z "$$(gofmt -l $(MODULES))" || { gofmt -l $(MODULES); exit 1; }
	@echo "== $(MODULES)" && $(golangci) $(MODULES:%=./%/...) # one run analyzes their common dependencies once
	@echo "== deploy/release" && cd deploy/release && GOWORK=off $(golangci) ./...
govulncheck = $(root)/bin/tools/govulncheck $(if $(VULNDB),-db "file://$(abspath $(VULNDB))")
vuln: bin/tools/govulncheck ## run govulncheck if its database is reachable; VULNDB=dir uses a local copy
	@if [ -n "$(VULNDB)" ]; then [ -f "$(VULNDB)/index/db.json" ] || \
	  { echo "vuln: VULNDB=$(VULNDB) has no index/db.json, so it is no vulnerability database"; exit 1; }; \
	elif ! curl -fsm 5 -o /dev/null https://vuln.go.dev/index/db.json; then \
	  echo "vuln: the vulnerability database cannot be reached from here; nothing checked" \
	    "(VULNDB=dir takes it from a directory)"; exit 0; \
	fi; \
	for m in $(MODULES); do (cd $$m && $(govulncheck) ./...); done

protobuf: bin/tools/buf bin/tools/protoc-gen-go bin/tools/protoc-gen-connect-go
	@cd shared && PATH=$(root)/bin/tools:"$$PATH" ../bin/tools/buf generate
docs: docs-api ## generate the reference pages from the code
	@{ cat integration/docs/configuration.header.txt; \
	  for p in edge queue scaler; do printf '\n## %s\n\n' $$p; bin/$$p config-doc; done; \
	  printf '\n## slimfaas, all in one container\n\nThe single container also reads all the settings above.\n\n'; \
	  bin/allinone config-doc; } | (cd integration && go run ./docs settings) > docs/configuration.md
	@go run ./deploy/internal/refdoc
	@UPDATE=1 go test -count=1 -run TestManualShowsThePolicy ./edge/internal/access
	@UPDATE=1 go test -count=1 -run '^TestCommandReference$$' ./deploy/slimfaas
	@cd integration && UPDATE=1 go test -count=1 -run '^TestManualListsAllowedDifferences$$' ./transparency
docs-api: build ## generate the OpenAPI document, the HTTP API reference and the page of problem types
	@bin/edge surface | (cd integration && go run ./openapi/generate ..)
tidy: ## run go mod tidy in each module
	@.tools/modules.sh tidy
pins: ## pin the modules to each other at HEAD for `go install`; a workflow runs this after a merge
	@.tools/modules.sh pins
verify: tidy generate ## check that generated files are current, and that each module builds alone
	@.tools/modules.sh vet
	@git diff --exit-code --stat -- . || { echo "verify: run 'make generate tidy' and commit the result"; exit 1; }
