# Targets for unit tests and for tests of the real programs. The root Makefile includes this file.
results = grep --line-buffered -vE '^(=== |\?)'

# Without a C compiler there is no race detector, and the tests run without the detector.
bin/race/detector: FORCE
	@mkdir -p $(@D) && $(user_go_env) .tools/race.sh >$@
race = $(filter -race,$(shell cat bin/race/detector 2>/dev/null))
# By default a program with the race detector sleeps for a second at exit, and the tests start hundreds of programs.
race_env = GORACE=atexit_sleep_ms=0
race_build_env = $(race_env) $(if $(race),CGO_ENABLED=1) $(filter CC=%,$(shell cat bin/race/detector 2>/dev/null))
.PHONY: build-race
build-race: bin/race/detector ## build the programs with the race detector into bin/race
	@$(foreach p,$(PROGRAMS),echo "building bin/race/$(p)" && \
	  $(race_build_env) go build $(race) -ldflags '$(LDFLAGS)' -o bin/race/$(p) $(package_$(p)) &&) true

.PHONY: race-cache
race-cache: bin/race/detector # compile the packages and their tests with the race detector, without linking them
	@$(race_build_env) go list $(race) -export -test -deps ./edge/... ./queue/... ./scaler/... ./deploy/... ./shared/... \
	  >/dev/null

.PHONY: unit unit-plain unit-race
# Most tests wait more than they compute, so more run in parallel than there are cores. The queue's tests take longest
# and start first. With the race detector they run on their own, because their elections are sensitive to load.
unit_flags := -ldflags="-s -w" -timeout 5m -parallel 6
race_skipping_packages = \
  $(sort $(dir $(shell grep -rl --include='*_test.go' 'testkit\.SkipUnderRace' $(addprefix ./,$(MODULES)))))
unit-plain: # run the unit tests without the race detector
	@echo "testing the packages"
	@go test $(unit_flags) -p 4 ./queue/... ./edge/... ./scaler/... ./deploy/... ./shared/...
unit: unit-race ## run the unit tests, with the race detector
	@$(if $(race),go test $(unit_flags) $(race_skipping_packages))
unit-race: bin/race/detector
	@echo "testing the packages: on a new machine compiling them takes some minutes"
	@$(race_build_env) go test $(race) $(unit_flags) ./queue/...
	@$(race_build_env) go test $(race) $(unit_flags) -p 3 ./edge/... ./scaler/... ./deploy/... ./shared/...

.PHONY: test-plain unit-cache
# The integration tests mostly wait, so they go first, while the idle cores compile the unit tests.
test-plain: build
	@$(MAKE) --no-print-directory --old-file=build -j 2 integration-plain unit-cache
	@$(MAKE) --no-print-directory unit-plain
unit-cache:
	@GOGC=400 nice -n 19 go list -export -test -deps ./queue/... ./edge/... ./scaler/... ./deploy/... ./shared/... >/dev/null

.PHONY: integration integration-plain integration-race integration-short integration-long manual
# The directory selects the suite: e2e and clients are short, and faults, install and servers are long. The tests in
# upgrade skip themselves without BASE. manual and transparency have targets of their own. The others are quick.
quick_packages = $$(go list ./... | grep -vE '/(e2e|upgrade|clients|faults|install|servers|manual|transparency)$$')
processes = go test -ldflags="-s -w" -p 1 -parallel 48 -count=1 -timeout 20m
short_packages := ./e2e ./upgrade ./clients
# These tests in e2e generate load or inject faults. Without the race detector, they are part of the long tests.
heavy_e2e_tests := ^Test(Chaos|AcceptedCallsSurviveRepeatedKills|ETagsGrow|LargeBodies|PerCaller)
integration-plain: build
	@echo "testing real processes"
	@cd integration && SLIMFAAS_BIN=$(root)/bin \
	  $(processes) -p 2 -skip '$(heavy_e2e_tests)' $(short_packages) $(quick_packages)
integration-race: build-race
	@echo "testing real processes"
	@cd integration && $(race_env) SLIMFAAS_BIN=$(root)/bin/race $(processes) -p 2 $(short_packages)
integration-short: build integration-race
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) $(quick_packages) ./manual
manual: build ## run the examples in README.md and docs/
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) ./manual
# A test that waits for one of the CLUSTERS slots already counts against -parallel, so that limit is much higher.
integration-long: build
	@cd integration && SLIMFAAS_BIN=$(root)/bin CLUSTERS=$(or $(CLUSTERS),4) \
	  $(processes) -p 2 -parallel 128 ./faults ./install ./servers
	@cd integration && SLIMFAAS_BIN=$(root)/bin $(processes) -run '$(heavy_e2e_tests)' ./e2e
integration: build-race ## run the short and long tests with the race detector; CLUSTERS=n runs n stacks at once
	@echo "testing real processes"
	@cd integration && $(race_build_env) SLIMFAAS_BIN=$(root)/bin/race \
	  go test $(race) -p 1 -parallel $(if $(CLUSTERS),128,48) -count=1 -timeout 30m ./...

.PHONY: chaos slow fuzz apps
chaos_tests := ^Test(Chaos|Workers$$|FullDisk|HungDisk|InvalidDataDirectory|PerCaller|Clients|OrdinaryServers)
chaos: build ## run the fault tests at full size; SEED=n repeats a run, RUN=regexp filters, CHAOS_PERCENT=n shrinks
	@cd integration && SLIMFAAS_FULL=1 SLIMFAAS_BIN=$(root)/bin \
	  go test -p 1 -count=1 -timeout 8h -run '$(or $(RUN),$(chaos_tests))' -v ./... | $(results)
slow_tests := ^Test(Clients|Chaos(Input|Sessions|ColdCalls|Hundred|Soak|Bus|FunctionPorts)|JupyterLab|GeneratedClient)
slow: RUN := $(slow_tests)
slow: chaos ## run the tests that exist only at full size
fuzz: ## run each fuzz target for FUZZTIME (20s); TARGET=prefix filters, WORKERS=n
	@for f in $$(grep -rlE "^func $${TARGET:-Fuzz}" --include='*_test.go' $(MODULES) || true); do \
	  for t in $$(grep -oE "^func $${TARGET:-Fuzz}[A-Za-z0-9_]*" $$f | cut -c6-); do \
	    echo "== $${f%%/*} $$t"; go test -run '^$$' -fuzz "^$$t$$" -fuzztime $${FUZZTIME:-20s} \
	      $(if $(WORKERS),-parallel $(WORKERS)) ./$$(dirname $$f); \
	  done; \
	done
apps: build ## test the applications of docs/examples on the local stack; RUN=regexp
	@cd integration/apps && GOWORK=off SLIMFAAS_BIN=$(root)/bin \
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

.PHONY: timing surface upgrade data
timing: build $(BASE_BIN) ## test latency and memory limits without the race detector; BASE=REF compares with a commit
	@cd integration && SLIMFAAS_BIN=$(root)/bin SLIMFAAS_BASE_BIN=$(base_dir) ROUNDS=$(ROUNDS) \
	  go test -p 1 -count=1 -timeout 20m -tags timing \
	  -run '$(if $(BASE),^TestTimingAgainstBase$$,^TestTiming)' -v $(if $(BASE),./timing,./...) | $(results)
surface: build ## regenerate integration/surface/list.txt, the list of everything that users can rely on
	@cd integration && UPDATE=1 SLIMFAAS_BIN=$(root)/bin $(processes) -run '^TestSurface$$' ./surface
upgrade_tests = $(if $(BACK),-run '^Test(UpgradeUnderLoad$$|Downgrade)',-skip '^TestDowngrade')
upgrade: build $(BASE_BIN) ## upgrade from BASE=REF under load, in three orders; BACK=1 tests the downgrade
	@cd integration && $(if $(BACK),QUEUE_STATS_BYTES=0) \
	  SLIMFAAS_BIN=$(if $(BACK),$(base_dir),$(root)/bin) SLIMFAAS_BASE_BIN=$(if $(BACK),$(root)/bin,$(base_dir)) \
	  $(processes) $(upgrade_tests) -v ./upgrade
data: $(BASE_BIN) ## write data directories with the programs of BASE=REF, for integration/stored
	@cd integration && SLIMFAAS_BASE_BIN=$(base_dir) go test -count=1 -run '^TestWriteFolders$$' -v ./stored
