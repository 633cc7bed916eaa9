# The manual as a website. No other target depends on these.
SITE_DIR := .tools/site
.PHONY: site site-preview
site: $(SITE_DIR)/node_modules/.package-lock.json ## build the manual into bin/site and check its links; needs Node.js
	@cd $(SITE_DIR) && node stage.js && npx vitepress build && rm -r pages && node check.js
site-preview: site ## build the site and serve it at http://localhost:4173
	@cd $(SITE_DIR) && npx vitepress preview
$(SITE_DIR)/node_modules/.package-lock.json: $(SITE_DIR)/package-lock.json
	@cd $(SITE_DIR) && npm ci --ignore-scripts --no-audit --no-fund
