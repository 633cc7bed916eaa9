# The differential suite. The root Makefile includes this file.
.PHONY: transparency
transparency: build $(BASE_BIN) ## compare an application behind an edge with itself alone; SLIMFAAS_FULL=1, RUN=regexp, BASE=REF
	@cd integration && SLIMFAAS_BIN=$(root)/bin SLIMFAAS_BASE_BIN=$(base_dir) \
	  go test -ldflags="-s -w" -count=1 -parallel 2 -timeout 60m -run '$(or $(RUN),.)' \
	  $(if $(RUN)$(SLIMFAAS_FULL),,-skip '$(server_tests)') ./transparency
.PHONY: transparency-full
transparency-full: export SLIMFAAS_FULL := 1
transparency-full: transparency ## run transparency with default settings in real time, and with its slow cases
