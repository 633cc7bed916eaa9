# Programs, images, the stack in containers, and the chart. The Makefile of the root includes this file.
LDFLAGS  := -s -w -X github.com/slimfaas/slimfaas/shared/telemetry.Version=$(VERSION) \
  -X github.com/slimfaas/slimfaas/shared/telemetry.commitTimestamp=$(shell TZ=UTC git log -1 --no-show-signature --format=%cd --date=format-local:%Y%m%d%H%M%S 2>/dev/null)
PROGRAMS := slimfaas edge queue scaler local allinone demo-function
package_slimfaas := ./deploy/slimfaas
package_edge := ./edge
package_queue := ./queue
package_scaler := ./scaler
package_local := ./deploy/local
package_allinone := ./deploy/allinone
package_demo-function := ./deploy/demo-function

# PLATFORM=linux/arm64 cross-compiles into a separate directory. By default the programs are for this machine.
PLATFORM ?=
platform_dir = $(if $(1),bin/$(subst /,-,$(1)),.)
target := $(call platform_dir,$(PLATFORM))
target_env := $(if $(PLATFORM),GOOS=$(word 1,$(subst /, ,$(PLATFORM))) GOARCH=$(word 2,$(subst /, ,$(PLATFORM))))
go_build = go build -ldflags '$(LDFLAGS)'

.PHONY: build install
build: check-go ## build the slimfaas command and the server programs into bin/
	@mkdir -p $(target)/bin
	@$(foreach p,$(PROGRAMS),echo "building $(target:.=)$(if $(PLATFORM),/)bin/$(p)" && \
	  $(target_env) $(go_build) -o $(target)/bin/$(p) $(package_$(p)) &&) true
	@$(if $(PLATFORM),echo "building bin/slimfaas for this machine" && $(go_build) -o bin/slimfaas $(package_slimfaas))
install: check-go ## install the slimfaas command into Go's bin directory, or into GOBIN
	@go install -ldflags '$(LDFLAGS)' $(package_slimfaas)
	@installed=$$(go list -f '{{.Target}}' $(package_slimfaas)); echo "installed $$installed ($(VERSION))"; \
	[ "$$(command -v slimfaas)" -ef "$$installed" ] || \
	  echo "To use it, run: export PATH=\"$$(dirname "$$installed"):\$$PATH\""

.PHONY: images image-programs images-of-bin
# Images are always for Linux.
image_platform := $(or $(PLATFORM),$(if $(filter-out Linux,$(shell uname -s)),linux/$(shell GOWORK=off GOTOOLCHAIN=local go env GOARCH 2>/dev/null)))
image_dir := $(call platform_dir,$(image_platform))
export SLIMFAAS_REGISTRY ?= slimfaas
export SLIMFAAS_TAG ?= dev
image = $(SLIMFAAS_REGISTRY)/$(1):$(SLIMFAAS_TAG)
image_files = $(if $(filter slimfaas,$(1)),bin/allinone bin/edge bin/queue bin/scaler bin/links,bin/$(1))
docker_build = $(if $(image_platform),DOCKER_BUILDKIT=1) docker build -q $(addprefix --platform ,$(image_platform))
images: image-programs ## build the container images with docker: SLIMFAAS_REGISTRY=slimfaas SLIMFAAS_TAG=dev PLATFORM=linux/arm64
	@$(MAKE) --no-print-directory images-of-bin
image-programs:
	@$(MAKE) --no-print-directory build PLATFORM=$(image_platform)
images-of-bin: # build the images from the programs already in bin/
	@mkdir -p $(image_dir)/bin/links && ln -sfn /allinone $(image_dir)/bin/links/wget && \
	  ln -sfn /edge $(image_dir)/bin/links/slimfaas
	@$(foreach p,$(or $(ONLY),edge queue scaler slimfaas demo-function),echo "image $(call image,$(p))" && \
	  tar -c --exclude=.keep LICENSE deploy/Dockerfile deploy/images -C $(image_dir) $(call image_files,$(p)) | \
	  $(docker_build) -f deploy/Dockerfile --target $(p)-prebuilt -t $(call image,$(p)) - >/dev/null &&) true

.PHONY: up down
COMPOSE ?= $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
EDGES ?= 1
ports_from = $(1)$(if $(filter-out 1,$(EDGES)),-$(shell echo $$(($(1) + $(EDGES) - 1))))
# docker-driver gets the socket that docker uses here. Outside Linux, mounts are resolved in a virtual machine, where
# that path does not exist.
docker_socket = $(if $(filter Linux,$(shell uname -s)),$(patsubst unix://%,%,$(filter unix://%,$(DOCKER_HOST))))
up: export DOCKER_SOCKET_PATH ?= $(or $(docker_socket),/var/run/docker.sock)
up: export EDGE_PORTS ?= $(call ports_from,30021)
up: export EDGE_OPERATOR_PORTS ?= $(call ports_from,30031)
up: images ## run SlimFaas in containers (docs/operations/docker.md): EDGES=3 for three edges, each on its own port
	@$(COMPOSE) unpause >/dev/null 2>&1 || true # compose v2 cannot start a function that sleeps as a paused container
	@$(COMPOSE) up -d --scale edge=$(EDGES)
	@for _ in {1..60}; do \
	  if $(COMPOSE) exec -T edge /edge health >/dev/null 2>&1; then \
	    echo "ready http://127.0.0.1:$(firstword $(subst -, ,$(EDGE_PORTS)))"; exit 0; \
	  fi; sleep 1; \
	done; echo "the edge is not ready after a minute; $(COMPOSE) logs says why" >&2; exit 1
down: ## stop the containers and keep their data; COMPOSE_DOWN=-v also removes the data
	@$(COMPOSE) down $(COMPOSE_DOWN)

.PHONY: chart
chart: ## check that the Helm chart renders the same objects as deploy/kubernetes (needs kubectl)
	@cd integration/kube/helm && GOWORK=off go test -count=1 .
