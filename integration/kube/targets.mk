# Tests on a real Kubernetes cluster. Included by the root Makefile.
.PHONY: kube-packages kube-test-programs e2e-kube e2e-kube-full
.PHONY: e2e-kube-long e2e-kube-limits e2e-kube-helm e2e-kube-edges e2e-kube-nodes
# The test registry has our images and the recorder function. It also serves our demo function under the image names
# that the demo of SlimFaas for .NET uses.
demo_as = -image $(1)=$(root)/bin/demo-function,PORT=$(2)
KUBE_IMAGES := $(foreach p,edge queue scaler demo-function,-image slimfaas/$(p):dev=$(root)/bin/$(p) \
    -image slimfaas/$(p):next=$(root)/bin/$(p)$(comma)BUILD=next) \
  -image slimfaas/recorder:dev=$(root)/bin/recorder,HOST=0.0.0.0,PORT=8080,RECORD=/dev/null \
  -image slimfaas/origin:dev=$(root)/bin/origin \
  -image slimfaas/tier:dev=$(root)/bin/tier -image curlimages/curl:latest=$(shell command -v curl) \
  $(call demo_as,axaguildev/fibonacci-api:latest,5000) $(call demo_as,axaguildev/fibonacci-batch:latest,5000) \
  $(call demo_as,library/mysql:8.0,3306)
KUBE_TIMEOUT := 20m
# KUBE_PREBUILT=dir uses the Kubernetes programs in that directory. KWOK=false leaves out the simulated nodes.
KWOK ?= true
kube_cluster_flags = -kwok=$(KWOK) -prebuilt "$(KUBE_PREBUILT)" -logs 4000 -components ../components
# These tests run last, because the next one would have to replace all of our pods again.
kube_e2e = $(root)/bin/kube-e2e.test $(short) -test.v -test.parallel 3 -test.timeout $(KUBE_TIMEOUT)
kube_last := ^Test(ChangesUnderLoad|Environments)
kube_skipped := $(kube_last)
KUBE_TESTS = $(root)/bin/kube-conformance.test -test.v \
    -test.run "$(or $(RUN),^TestConformance)" && \
  $(if $(RUN),,$(kube_e2e) -test.skip "$(kube_skipped)" &&) $(kube_e2e) -test.run "$(or $(RUN),$(kube_last))"

kube-packages: bin/kubecluster
	@bin/kubecluster -missing >/dev/null
bin/kubecluster: FORCE
	@cd integration/kube && go build -o $(root)/bin/kubecluster ./cmd/kubecluster
kube-test-programs:
	@cd integration && go build -o $(root)/bin/recorder ./internal/recorder
	@cd integration/kube && go build -o $(root)/bin/ ./cmd/tier ./cmd/origin
# BASE=REF adds the images of that commit, for the test of an upgrade.
kube_base_images = $(if $(BASE),$(foreach p,edge queue scaler,-image slimfaas/$(p):base=$(base_dir)/$(p)))
e2e-kube: export SLIMFAAS_BASE_COMMIT = $(base_commit)
e2e-kube: $(BASE_BIN)
e2e-kube: kube-packages build kube-test-programs ## test the installation on a local Kubernetes cluster (needs root); RUN=regexp
	@cd scaler && go test -c -o $(root)/bin/kube-conformance.test ./internal/orchestrator/kube
	@cd integration/kube && go test -c -o $(root)/bin/kube-e2e.test ./e2e
	@cd integration/kube/e2e && \
	  $(root)/bin/kubecluster $(kube_cluster_flags) $(KUBE_IMAGES) $(kube_base_images) -- bash -euc '$(KUBE_TESTS)'

# Together the suites take hours, so each has a cluster of its own, and CI runs each as a step.
kube_suites = long $(if $(RUN),,limits) helm edges nodes
e2e-kube-full: export SLIMFAAS_FULL := 1
e2e-kube-full: ## run all Kubernetes suites at full size (needs root); RUN=regexp
	@status=0; for suite in $(kube_suites); do $(MAKE) e2e-kube-$$suite || status=1; done; exit $$status
e2e-kube-long e2e-kube-limits e2e-kube-helm: export SLIMFAAS_FULL := 1
e2e-kube-long e2e-kube-limits e2e-kube-helm: KUBE_TIMEOUT := 3h
# These tests can miss their limits on a busy machine.
kube_limits := ^Test(ManyFunctions|ScaleUpLatency|Wake|WithoutTheAPIServer)
e2e-kube-long: kube_skipped := $(kube_last)|$(kube_limits)
e2e-kube-long: e2e-kube ## run e2e-kube at full size, apart from the tests of e2e-kube-limits
e2e-kube-limits: KUBE_TESTS = $(kube_e2e) -test.run "$(or $(RUN),$(kube_limits))"
e2e-kube-limits: e2e-kube ## enforce the limits on latency and memory at full size, on a quiet machine
e2e-kube-helm: export HELM := $(CURDIR)/bin/helm
e2e-kube-helm: KUBE_IMAGES += -image slimfaas/redis-server:dev=$(shell command -v redis-server)
e2e-kube-helm: KUBE_TESTS = cd ../helm && $(root)/bin/kube-helm.test -test.v -test.run "$(or $(RUN),.)"
e2e-kube-helm: bin/helm e2e-kube ## install, upgrade and roll back the Helm chart (needs root); RUN=regexp
e2e-kube-edges: override KWOK := false
e2e-kube-edges: kube-packages build kube-test-programs ## scale the edges from one to four to one under load (needs root)
	@cd integration && go build -o $(root)/bin/tally ./internal/tally && go test -c -o $(root)/bin/faults.test ./faults
	@cd integration/kube/e2e && $(root)/bin/kubecluster $(kube_cluster_flags) $(KUBE_IMAGES) \
	  -image slimfaas/tally:dev=$(root)/bin/tally,HOST=0.0.0.0,PORT=8080 -- \
	  env -C ../../faults $(root)/bin/faults.test -test.v -test.run TestEdgesScaleOnKubernetes
# The other tests inspect the processes and files of a single node, so these get a cluster of their own.
KUBE_NODES_IMAGES = $(KUBE_IMAGES) $(foreach p,traefik nginx redis-server, \
  -image slimfaas/$(p):dev=$(or $(shell command -v $(p)),$(error e2e-kube-nodes needs $(p) on the PATH)))
e2e-kube-nodes: export HELM := $(CURDIR)/bin/helm
e2e-kube-nodes: override KWOK := false
e2e-kube-nodes: kube-packages build bin/helm kube-test-programs ## test on three nodes with NetworkPolicies; RUN=regexp
	@cd integration/kube/helm && \
	  $(root)/bin/kubecluster $(kube_cluster_flags) -nodes 3 -network-policies $(KUBE_NODES_IMAGES) -- \
	  $(root)/bin/kube-helm.test -test.v -test.timeout 1h -test.run "^TestMultiNode.*($(RUN:TestMultiNode%=%))"
bin/helm: FORCE
	@cd integration/kube/helm && GOWORK=off go build -o $(root)/bin/helm helm.sh/helm/v3/cmd/helm && \
	  GOWORK=off go test -c -o $(root)/bin/kube-helm.test .
