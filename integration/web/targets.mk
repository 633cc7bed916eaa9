# Dashboard tests in a real browser. Included by the root Makefile.
.PHONY: e2e-web e2e-web-full pictures
AXE := bin/tools/axe/node_modules/axe-core/axe.min.js
$(AXE):
	@mkdir -p bin/tools/axe && npm install --prefix bin/tools/axe --no-save --ignore-scripts --no-audit --no-fund \
	  --loglevel=error axe-core@4.14.2 || \
	  echo "e2e-web: axe-core could not be installed; accessibility checks will be skipped" >&2
WEB_TIMEOUT := 12m
e2e-web: build $(AXE) ## test the dashboard in Chromium against a real stack; RUN=regexp
	@cd integration/web && SLIMFAAS_BIN=$(root)/bin SLIMFAAS_AXE=$(root)/$(AXE) \
	  go test -count=1 $(short) -timeout $(WEB_TIMEOUT) -run '$(or $(RUN),.)' -v . | $(results)
e2e-web-full: export SLIMFAAS_FULL := 1
e2e-web-full: WEB_TIMEOUT := 100m
e2e-web-full: e2e-web ## run e2e-web with 2,000 functions and a one-hour soak test

pictures: build ## regenerate the screenshots in docs/pictures from a real stack
	@mkdir -p docs/pictures && cd integration/web && SLIMFAAS_BIN=$(root)/bin \
	  SLIMFAAS_PICTURES=$(root)/docs/pictures \
	  go test -count=1 -timeout 10m -run '^TestPictures' -v . | $(results)
