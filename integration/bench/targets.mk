# Benchmarks. Included by the root Makefile.
.PHONY: bench bench-features bench-queue bench-backlog bench-edge bench-scale bench-ordering
figures = grep --line-buffered -vE '^(=== | *--- |PASS|\?)'
bench_test = cd integration && SLIMFAAS_BIN=$(root)/bin go test -tags bench -count=1 -v ./bench
# With BASE=REF, the benchmarks alternate between that commit and this one, and check only the ratio.
AGAINST := $(if $(BASE),-against $(base_dir))

bench: bench-queue bench-edge ## benchmark against other software on this machine (docs/reference/benchmarks.md)
# These defaults keep a run of all rows under six minutes.
feature_rounds = $(if $(filter file,$(origin ROUNDS)),3,$(ROUNDS))
feature_length = $(if $(filter file,$(origin LENGTH)),200ms,$(LENGTH))
bench-features: build $(BASE_BIN) ## time every feature beside a peer; ROWS=value,file-get, LENGTH=200ms, ROUNDS=3, BASE=REF or BEFORE=dir, UPDATE=1
	@$(bench_test) -timeout 60m -run '^TestBenchFeatures$$' -args -rounds $(feature_rounds) -length $(feature_length) \
	  -row '$(ROWS)' -command 'make bench-features ROUNDS=$(feature_rounds) LENGTH=$(feature_length)' \
	  $(if $(BEFORE),-against '$(abspath $(BEFORE))',$(AGAINST)) \
	  $(if $(UPDATE),-page $(root)/docs/reference/benchmarks.md) | $(figures)
bench-queue: build $(BASE_BIN) ## benchmark the queue against JetStream or BASE=REF; LENGTH=3s, ROUNDS=5
	@$(bench_test) -timeout 20m -run '^TestBenchQueue' \
	  -args -rounds $(ROUNDS) -length $(LENGTH) $(AGAINST) | $(figures)
bench-ordering: build ## benchmark async calls with ordering keys against those without; LENGTH=3s, ROUNDS=5
	@$(bench_test) -timeout 20m -run '^TestBenchOrderingKeys$$' -args -rounds $(ROUNDS) -length $(LENGTH) | $(figures)
bench-backlog: build $(BASE_BIN) ## benchmark a backlog of WAITING=1000000 calls, and fairness; BASE=REF compares only memory
	@$(bench_test) -timeout 60m -run '^TestBench($(if $(BASE),Memory,Fairness|Backlog))' \
	  -args -length $${LENGTH:-5s} $(if $(WAITING),-waiting $(WAITING)) $(AGAINST) | $(figures)
bench-edge: build $(BASE_BIN) ## benchmark the edge against other proxies or BASE=REF; LENGTH=3s, ROUNDS=5, RUN=regexp, ROWS=a,b, PROXIES=a,b
	@$(bench_test) -timeout 60m -run '$(or $(RUN),^TestBenchEdge)' \
	  -args -rounds $(ROUNDS) -length $(LENGTH) -row '$(ROWS)' -only '$(PROXIES)' $(AGAINST) | $(figures)
	@$(if $(BASE),,go test -tags bench -count=1 -run '$(or $(RUN),^TestBench)' -v \
	  ./edge/internal/proxy/eventloop | $(figures))
bench-scale: build ## benchmark autoscaling against Knative's algorithm, and measure its cost
	@go test -tags bench -count=1 -p 1 -timeout 20m -run '^Test(Bench|RandomHistories)' -v \
	  ./scaler/internal/decide/scale ./scaler/internal/controller | $(figures)
	@$(bench_test) -timeout 20m -run '^TestBenchTriggers$$' -args -rounds $(ROUNDS) | $(figures)
