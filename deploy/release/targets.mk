# Releases, and their tests. The Makefile of the root includes this file.
.PHONY: release publish-images publish-modules publish-files
# Where images are published. A fork sets its own; nothing else in a release names a registry.
IMAGES ?= ghcr.io/slimfaas
# Another toolchain would write other bytes, so a release uses exactly the version that go.work names.
release tested-release: export GOTOOLCHAIN := go$(required_go)
release: bin/tools/release ## build a release into dist/ from a clean clone: VERSION=v0.1.0 IMAGES=ghcr.io/slimfaas
	@bin/tools/release make -root . -version "$(VERSION)" -images "$(IMAGES)"
publish-images: bin/tools/release ## push the images in dist/ to IMAGES, using the credentials of `docker login`: VERSION=v0.1.0
	@bin/tools/release push -root . -version "$(VERSION)" -images "$(IMAGES)"
publish-modules: ## tag each module for the release VERSION and push the tags, for `go install …@VERSION`
	@tags=$$(.tools/modules.sh tag "$(VERSION)") && git push --atomic origin $$tags
# A version with a hyphen, such as v0.1.0-rc.1, never becomes the latest.
publish-files: # create a GitHub release from the files in dist/, with gh
	@gh release create "$(VERSION)" --verify-tag --title "$(VERSION)" --notes-file dist/notes.txt \
	  $(if $(findstring -,$(VERSION)),--prerelease) $(filter-out dist/notes.txt,$(wildcard dist/*))
bin/tools/release: FORCE
	@mkdir -p $(@D) && cd deploy/release && GOWORK=off go build -o ../../$@ .

.PHONY: e2e-install e2e-release tested-release
# The tested release lies outside dist/, so that it is not published by mistake.
TESTED := v0.0.0-test
KUBE_REGISTRY := 10.244.0.1:5050
tested-release: bin/tools/release
	@bin/tools/release make -root . -out bin/dist -version $(TESTED) -images ghcr.io/slimfaas $(if $(HERE),-here)
# HERE=1 builds packages only for this machine's platform. Only the reproducibility test needs the others.
e2e-install: build tested-release ## test the packages on clean machines (needs root), and frameworks' starter projects: RUN=regexp
	@cd deploy/release && GOWORK=off go test .
	@cd integration && SLIMFAAS_FULL=1 SLIMFAAS_BIN=$(root)/bin SLIMFAAS_DIST=$(root)/bin/dist \
	  go test -tags timing -count=1 -timeout 2h -run '$(or $(RUN),.)' -v ./laptop | $(results)
e2e-release: export SLIMFAAS_DIST := $(CURDIR)/bin/dist
e2e-release: export VERSION := $(TESTED)
e2e-release: kube-packages tested-release ## install and test a release's Compose file, manifests and chart (needs root)
	@cd deploy/release && GOWORK=off go test -c -o $(root)/bin/release.test .
	@cd integration/kube/helm && GOWORK=off go test -c -o $(root)/bin/kube-helm.test .
	@cd deploy/release && COMPOSE="$(COMPOSE)" \
	  $(root)/integration/compose/engine.sh $(root)/bin/release.test -test.v
	@cd integration/kube/helm && $(root)/bin/kubecluster -prebuilt "$(KUBE_PREBUILT)" -components ../components -- bash -euc \
	  '$(push_tested) && $(root)/bin/kube-helm.test -test.v -test.run Release'
push_tested = $(root)/bin/tools/release push -root $(root) -out bin/dist -version $(TESTED) \
  -images $(KUBE_REGISTRY)/slimfaas
