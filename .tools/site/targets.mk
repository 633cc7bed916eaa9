# The manual as a website. No other target depends on these.
.PHONY: site site-preview
site: .tools/site/node_modules/.package-lock.json ## build the manual into bin/site and check its links; needs Node.js
	@cd .tools/site && node stage.js && npx vitepress build && rm -r pages && node check.js
site-preview: site ## build the site and serve it at http://localhost:4173
	@cd .tools/site && npx vitepress preview
.tools/site/node_modules/.package-lock.json: .tools/site/package-lock.json
	@cd .tools/site && npm ci --ignore-scripts --no-audit --no-fund
