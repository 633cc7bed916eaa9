# The manual as a website. No other target depends on these.
.PHONY: site site-preview
site: site/node_modules/.package-lock.json ## build the manual into bin/site and check its links; needs Node.js
	@cd site && node stage.js && npx vitepress build && rm -r pages && node check.js
site-preview: site ## build the site and serve it at http://localhost:4173
	@cd site && npx vitepress preview
site/node_modules/.package-lock.json: site/package-lock.json
	@cd site && npm ci --ignore-scripts --no-audit --no-fund
