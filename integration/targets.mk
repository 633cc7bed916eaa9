# Targets for unit tests and for tests of the real programs. The root Makefile includes this file.
results = grep --line-buffered -vE '^(=== |\?)'
# SHORT=1 selects the part of the web, Compose and Kubernetes suites that `.ci/run slow` runs.
short = $(if $(SHORT),-test.short)

# Without a C compiler there is no race detector, and the tests run without the detector.
bin/race/detector: check-go FORCE
	@mkdir -p $(@D) && $(user_go_env) .tools/race.sh >$@.$$$$ && mv $@.$$$$ $@ # another make may be reading it
race = $(filter -race,$(shell cat bin/race/detector 2>/dev/null))
# By default a program with the race detector sleeps for a second at exit, and the tests start hundreds of programs.
race_env = GORACE=atexit_sleep_ms=0
race_build_env = $(race_env) $(if $(race),CGO_ENABLED=1) $(filter CC=%,$(shell cat bin/race/detector 2>/dev/null))
.PHONY: build-race
build-race: bin/race/detector ## build the programs with the race detector into bin/race
	@$(foreach p,$(PROGRAMS),echo "building bin/race/$(p)" && \
	  $(race_build_env) go build $(race) -ldflags '$(LDFLAGS)' -o bin/race/$(p) $(package_$(p)) &&) true

# go test would compile one package while the tests of another run, and disturb those that use real time. So the unit
# tests are compiled first, and the packages with real processes run one at a time.
compile_tests = GOGC=400 go list -export -test -deps $(1) >/dev/null

.PHONY: unit-short unit-race unit-portable cross
unit_packages := ./queue/... ./edge/... ./scaler/... ./deploy/... ./shared/...
# Most tests wait more than they compute, so more run in parallel than there are cores.
# Linking takes as long as testing, and GOGC shortens it.
unit_test = SLIMFAAS_BIN=$(root)/bin GOGC=400 go test -exec 'env -u GOGC' -ldflags="-s -w" -timeout 30m -p 3 -parallel 6
unit-short:
	@echo "testing the packages"
	@$(call compile_tests,$(unit_packages))
	@$(unit_test) -short $(unit_packages)
unit-race: build bin/race/detector
	@echo "testing the packages: on a new machine compiling them takes some minutes"
	@$(race_build_env) $(call compile_tests,$(race) $(unit_packages))
	@$(race_build_env) $(unit_test) $(race) $(unit_packages)

# Other systems have one loopback address, no /proc and other tools, so they run only the packages of this list.
portable_list := .tools/portable/packages.txt
portable_packages = $(addprefix ./,$(shell grep '^[a-z]' $(portable_list)))
unit-portable: ## run the short tests of the packages that need no sockets or processes, as `make test` does on macOS
	@echo "testing the packages that need no sockets or processes"
	@$(call compile_tests,$(portable_packages))
	@$(unit_test) $(if $(TEST_EXEC),-exec "'$(CURDIR)/$(TEST_EXEC)'") -short $(portable_packages)
	@echo "not run, because they need Linux: the smoke tests, and the tests of these packages:"
	@go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(unit_packages) | cut -d / -f 4- | \
	  grep -vxFf $(portable_list) | sed 's/^/  /'
cross: ## check that everything compiles for macOS and for Linux on arm64, and that the portable tests are portable
	@for os in darwin linux; do for m in $(MODULES) deploy/release integration/kube/helm; do \
	  echo "== $$os/arm64 $$m"; work=off; case " $(MODULES) " in *" $$m "*) work= ;; esac; \
	  (cd $$m && GOWORK=$$work GOOS=$$os GOARCH=arm64 go vet -tags bench,compose,pages,timing ./...); \
	done; done
	@$(MAKE) --no-print-directory unit-portable TEST_EXEC=.tools/portable/check.sh

.PHONY: smoke smoke-arm64 no-race e2e manual test-race integration-race test-long
# The directory selects the suite. A directory that no list names belongs to no-race.
smoke_dirs := policy e2e/smoke
e2e_dirs   := e2e
long_dirs  := faults laptop
own_target_dirs := docs/apps docs/snippets kube/e2e transparency upgrade web
other_packages = $$(go list ./... | grep -v $(patsubst %,-e '/integration/%$$',$(smoke_dirs) $(e2e_dirs) $(long_dirs) $(own_target_dirs)))
# These tests of the differential suite are too slow for the gate.
server_tests := ^TestOrdinaryServers$$
# The packages with tests that call testkit.SkipUnderRace.
no_race_packages := ./queue/internal/{app,dispatch,fsm,fsm/job,fsm/stats,fsm/stream,storage/statestore,storage/wal} \
  ./scaler/internal/decide/... ./shared/{function,util/rawsocket}
# CLUSTERS bounds the number of stacks. A test that waits for one counts against -parallel, so that limit is higher.
processes = CLUSTERS=$(or $(CLUSTERS),4) go test -ldflags="-s -w" -p 1 -parallel 128 -count=1 -timeout 45m
smoke: build
	@echo "testing real processes"
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) $(smoke_dirs:%=./%)
smoke-arm64: build ## run the smoke test of each main feature on the programs for Linux on arm64, under QEMU
	@$(MAKE) --no-print-directory build PLATFORM=linux/arm64
	@integration/e2e/smoke/emulate.sh qemu-aarch64 bin/linux-arm64/bin bin/local bin/linux-arm64/emulated
	@cd integration && SLIMFAAS_BIN=$(root)/bin/linux-arm64/emulated $(processes) ./e2e/smoke
no-race: build ## run the unit tests that skip the race detector, and the tests of stored data and of the OpenAPI document
	@$(unit_test) $(no_race_packages)
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) $(other_packages)
e2e: build ## run the end-to-end tests; CLUSTERS=n runs n stacks at once
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) $(e2e_dirs:%=./%)
manual: build ## run the examples in README.md and docs/
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) ./docs/snippets
test-race: unit-race integration-race ## run all unit and end-to-end tests with the race detector
integration-race: build-race
	@echo "testing real processes"
	@cd integration && $(race_env) SLIMFAAS_BIN=$(root)/bin/race $(processes) $(e2e_dirs:%=./%)
	@cd integration && $(race_env) SLIMFAAS_BIN=$(root)/bin/race $(processes) -run '^TestClients$$' ./transparency
test-long: build ## run the fault tests, and those of installed programs and real servers
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) $(long_dirs:%=./%)
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) -run '$(server_tests)' ./transparency

.PHONY: limits chaos chaos-reduced e2e-full fuzz apps
# These targets enforce upper limits on real time, so each test runs alone.
alone = SLIMFAAS_BIN=$(root)/bin go test -ldflags="-s -w" -p 1 -parallel 1 -count=1 -timeout 8h $(if $(RUN),-run '$(RUN)')
limits: export SLIMFAAS_LIMITS := 1
limits: build ## enforce the time limits of the unit tests and of servers, on a quiet machine; RUN=regexp also selects end-to-end tests
	@$(alone) $(unit_packages) $(if $(RUN),$(e2e_dirs:%=./integration/%))
	@$(alone) $(if $(RUN),,-run '$(server_tests)') ./integration/transparency
chaos-reduced: build ## enforce the time limits of the fault tests at small size, on a quiet machine; RUN=regexp
	@cd integration && SLIMFAAS_LIMITS=1 $(alone) -short -v ./faults | $(results)
chaos_dirs := e2e faults openapi
chaos: build ## run the fault tests at full size; SEED=n repeats a run, RUN=regexp filters, CHAOS_PERCENT=n shrinks
	@cd integration && SLIMFAAS_FULL=1 $(alone) -v $(chaos_dirs:%=./%) $(if $(RUN),$(other_packages) ./laptop ./e2e/smoke ./transparency) | $(results)
e2e-full: chaos_dirs := e2e openapi
e2e-full: chaos ## run the end-to-end tests at full size and enforce their time limits, on a quiet machine
# By default, the fuzzer spends up to a minute on shrinking each new input, which is longer than FUZZTIME.
fuzz: ## run each fuzz target for FUZZTIME (20s); TARGET=prefix filters, WORKERS=n
	@for f in $$(grep -rlE "^func $${TARGET:-Fuzz}" --include='*_test.go' $(MODULES) || true); do \
	  for t in $$(grep -oE "^func $${TARGET:-Fuzz}[A-Za-z0-9_]*" $$f | cut -c6-); do \
	    echo "== $${f%%/*} $$t"; go test -run '^$$' -fuzz "^$$t$$" -fuzztime $${FUZZTIME:-20s} \
	      -fuzzminimizetime 100x $(if $(WORKERS),-parallel $(WORKERS)) ./$$(dirname $$f); \
	  done; \
	done
apps: build ## test the applications of docs/examples on the local stack; RUN=regexp
	@cd integration/docs/apps && SLIMFAAS_BIN=$(root)/bin \
	  go test -count=1 -timeout 40m -run '$(or $(RUN),.)' -v . | $(results)

# BASE=REF names the base commit. Its programs are compared with ours, upgraded to ours, or used to write stored data.
ifdef BASE
base_commit := $(shell git rev-parse --verify --quiet '$(BASE)^{commit}')
BASE_BIN := bin/base/$(or $(base_commit),$(error BASE=$(BASE) is not a commit of this clone))
base_dir := $(root)/$(BASE_BIN)
$(BASE_BIN):
	@integration/bench/base.sh $(@F)
endif
ROUNDS ?= $(if $(BASE),9,5)
LENGTH ?= 3s

.PHONY: timing upgrade data
timing: build $(BASE_BIN) ## test latency and memory limits without the race detector; BASE=REF compares with a commit
	@cd integration && SLIMFAAS_BIN=$(root)/bin SLIMFAAS_BASE_BIN=$(base_dir) ROUNDS=$(ROUNDS) \
	  go test -p 1 -count=1 -timeout 20m -tags timing \
	  -run '$(if $(BASE),^TestTimingAgainstBase$$,^TestTiming)' -v $(if $(BASE),./bench/timing,./...) | $(results)
# A rolling upgrade from this commit must work. CHANGELOG.md names it too.
LAST_RELEASE := c4f6cd258
# Queue nodes of this commit must be refused.
TOO_OLD_RELEASE := 1c472de12
too_old_queue := bin/base/queue-$(TOO_OLD_RELEASE)
$(too_old_queue):
	@tree=$$(mktemp -d) && trap 'rm -r "$$tree"' EXIT && git archive $(TOO_OLD_RELEASE) | tar -x -C "$$tree" && \
	  cd "$$tree" && go build -o $(root)/$@ ./queue
ifdef BASE
upgrade: build $(BASE_BIN) $(too_old_queue)
	@cd integration && SLIMFAAS_BIN=$(root)/bin SLIMFAAS_BASE_BIN=$(base_dir) \
	  SLIMFAAS_TOO_OLD_QUEUE=$(root)/$(too_old_queue) \
	  $(processes) -run '$(or $(RUN),.)' -v ./upgrade | $(results)
else
upgrade: ## upgrade from the last release or BASE=REF and roll back, under load; RUN=regexp
	@$(MAKE) --no-print-directory upgrade BASE=$(LAST_RELEASE)
endif
data: $(BASE_BIN) ## write data directories with the programs of BASE=REF, for integration/stored
	@cd integration && SLIMFAAS_BASE_BIN=$(base_dir) go test -count=1 -run '^TestWriteFolders$$' -v ./stored
