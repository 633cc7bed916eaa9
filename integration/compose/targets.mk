# Tests on Docker and Podman. Included by the root Makefile.
.PHONY: e2e-compose e2e-podman e2e-compose-full
COMPOSE_TIMEOUT := 40m
images_of_bin = $(MAKE) -j1 -C $(root) --no-print-directory images-of-bin
STACK_TESTS = export SLIMFAAS_E2E_DOCKER_HOST=$${DOCKER_HOST:-unix:///var/run/docker.sock} COMPOSE="$(COMPOSE)" && \
  (cd $(root)/scaler/internal/dockeragent && \
    $(root)/bin/compose-conformance.test -test.v -test.run "$(or $(RUN),$(if $(SHORT),^TestConformance,.))" -test.timeout 5m) && \
  $(root)/bin/compose-e2e.test $(short) -test.v -test.run "^TestCompose$$/$(or $(RUN),.)" \
    $(if $(SKIP),-test.skip "^TestCompose$$/$(SKIP)") -test.timeout $(COMPOSE_TIMEOUT)
ALLINONE_TESTS = export COMPOSE="$(COMPOSE)" SLIMFAAS_BIN=$(root)/bin && \
  cd allinone && $(root)/bin/allinone-e2e.test $(short) -test.v -test.run "$(or $(RUN),.)" \
    $(if $(SKIP),-test.skip "$(SKIP)") -test.timeout $(COMPOSE_TIMEOUT)
PODMAN_TESTS = export SLIMFAAS_BIN=$(root)/bin && cd allinone && \
  $(root)/bin/allinone-e2e.test -test.v -test.run "$(or $(RUN),OwnComposeFile|TestStopByUser|TestSitesWake|TestLocalFunction)" -test.timeout 10m

# The private engine has no network, so node-postgres is installed beforehand.
POOL := bin/tools/pool/node_modules/pg
$(POOL): integration/laptop/testdata/pool/package.json
	@mkdir -p bin/tools/pool && cp $< bin/tools/pool && \
	  npm install --prefix bin/tools/pool --ignore-scripts --no-audit --no-fund --loglevel=error || \
	  echo "e2e-compose: node-postgres could not be installed; the test of PostgreSQL cannot run" >&2

# Use the running engine if there is one, CURRENT_ENGINES is not set, and port 30021 is free. Otherwise engine.sh starts
# a private one, or two for the short suite, whose halves mostly wait. They do not overlap while time limits are enforced.
e2e-compose: build image-programs $(POOL) ## test docker-compose.yaml on a real Docker engine (needs root); RUN=regexp, SKIP=regexp
	@cd scaler && go test -c -o $(root)/bin/compose-conformance.test \
	  ./internal/dockeragent
	@cd integration && go test -c -tags compose -o $(root)/bin/compose-e2e.test ./compose && \
	  go test -c -tags compose -o $(root)/bin/allinone-e2e.test ./compose/allinone
	@cd integration/compose && export COMPOSE="$(COMPOSE)" && \
	engine=$$([ -z "$(CURRENT_ENGINES)" ] && docker version >/dev/null 2>&1 && \
	  ! (: </dev/tcp/127.0.0.1/30021) 2>/dev/null || echo ./engine.sh); \
	if [ -z "$$engine" ] || [ -n "$${SLIMFAAS_FULL:-}$${SLIMFAAS_LIMITS:-}$${ENGINE_DIR:-}" ]; then \
	  exec $$engine bash -euc '$(images_of_bin); status=0; ($(STACK_TESTS)) || status=1; \
	    $(ALLINONE_TESTS) && exit $$status'; fi; \
	$(MAKE) -C $(root) --no-print-directory --jobs=2 --keep-going --output-sync compose-allinone compose-stack
	@$(if $(RUN)$(SHORT),,$(MAKE) --no-print-directory e2e-podman)
.PHONY: compose-allinone compose-stack
# The lock keeps one build of images from changing bin/links while the other reads it.
compose-allinone:
	@cd integration/compose && \
	  ./engine.sh bash -euc 'flock . $(images_of_bin) ONLY="slimfaas demo-function" && $(ALLINONE_TESTS)'
compose-stack:
	@cd integration/compose && ./engine.sh bash -euc 'flock . $(images_of_bin) && $(STACK_TESTS)'
e2e-podman: # the example of docs/operations/docker.md on a private Podman, with the binaries that e2e-compose built
	@if [ "$$(id -u)" != 0 ] || ! command -v podman >/dev/null; then \
	  echo "not tried on Podman: that needs root, and Debian's podman, netavark and aardvark-dns"; exit; fi; \
	cd integration/compose && ENGINE=podman COMPOSE="$(COMPOSE)" \
	  ./engine.sh bash -euc '$(images_of_bin) ONLY="slimfaas demo-function" && $(PODMAN_TESTS)'
e2e-compose-full: export SLIMFAAS_FULL := 1
e2e-compose-full: COMPOSE_TIMEOUT := 2h
e2e-compose-full: e2e-compose ## run e2e-compose at full size
	@cd integration && COMPOSE="$(COMPOSE)" go test -count=1 -run TestComposeExamples ./docs/snippets
