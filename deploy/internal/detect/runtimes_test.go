package detect

import (
	"path/filepath"
	"testing"
)

func TestDenoAndBun(t *testing.T) {
	t.Parallel()
	const permissions = " --allow-net --allow-env --allow-read=. "
	denoSite := files{"deno.json": `{"tasks": {"dev": "x"}}`, "index.html": ""}
	checkCommands(t, environWith(t, "deno", "bun", "node", "npm"), map[string]projectCase{
		"task": {denoSite, "deno task dev"},
		"JSONC": {files{
			"deno.jsonc": "{ // a \"\n\"tasks\": {\"start\": {\"command\": \"x https://a\"}, /* b */ },}",
		}, "deno task start"},
		"unbuilt Fresh": {files{"deno.json": `{"tasks": {"start": "deno serve _fresh/server.js", "dev": "vite"}}`}, "deno task dev"},
		"Deno.serve":    {files{"main.ts": "Deno.serve(f)"}, "deno run" + permissions + "main.ts"},
		"deno serve": {
			files{"deno.json": "{}", "main.ts": "export default { fetch }"},
			"deno serve --host 127.0.0.1 --port $PORT" + permissions + "main.ts",
		},
		"Deno only formats": {files{"deno.json": "{}", "index.html": ""}, "slimfaas files ."},
		"Netlify's lock":    {packageWithScripts("start", "x").with("deno.lock", ""), "npm start"},
		"bun init":          {files{"package.json": `{"module": "a.ts"}`, "bun.lock": "", "a.ts": ""}, "bun run a.ts"},
		"Bun with a page":   {files{"index.ts": "Bun.serve({})", "index.html": ""}, "bun run index.ts"},
		"Bun in JavaScript": {files{"package.json": "{}", "index.js": "Bun.serve({})"}, "bun run index.js"},
		"Bun only installs": {files{"package.json": "{}", "bun.lock": "", "index.js": "app.listen(1)"}, "node index.js"},
		"Bun only bundles":  {files{"bun.lock": "", "index.ts": "", "index.html": ""}, "slimfaas files ."},
	})
	checkCommands(t, environWith(t), map[string]projectCase{"without Deno": {denoSite, "slimfaas files ."}})
}

func TestPackageUsesManagerOfItsWorkspace(t *testing.T) {
	t.Parallel()
	pnpm := files{"pnpm-workspace.yaml": "packages: [apps/*]"}
	for name, c := range map[string]projectCase{
		"pnpm":         {pnpm, "pnpm start"},
		"declared":     {files{"package.json": `{"packageManager": "yarn@4", "workspaces": ["./apps/**"]}`}, "yarn start"},
		"lock file":    {files{"package.json": `{"workspaces": {"packages": ["**/web"]}}`, "bun.lock": ""}, "bun run start"},
		"own lock":     {pnpm.with("apps/web/package-lock.json", ""), "npm start"},
		"excluded":     {files{"pnpm-workspace.yaml": "packages: [apps/*, '!apps/web']"}, "npm start"},
		"no workspace": {files{"yarn.lock": ""}, "npm start"},
	} {
		root := t.TempDir()
		c.files.with("apps/web/package.json", `{"scripts": {"start": "x"}}`).write(t, root)
		app, err := Detect(filepath.Join(root, "apps/web"), nil, environWith(t, "npm", "pnpm", "yarn", "bun"))
		if err != nil || app.Functions[0].Command != c.want {
			t.Errorf("%s: got %v, %v, want %s", name, app.Functions, err, c.want)
		}
	}
}

func TestNeedsNoRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	packageWithScripts("dev", "vite", "api", "node api.js", "both", "run-p dev api").write(t, dir)
	for command, want := range map[string]bool{
		"npm run dev": true, "bin/vite --port {port}": true, "cd web && npx next dev": true, "slimfaas files .": true,
		"tsc --watch & nodemon dist/a.js": false, "python3 manage.py runserver": false, "tsc -w & vite": true,
		"bin/rails server": false, "bundle exec rails s -p 80": false, "npm run api": false, "npm run both": false,
		`concurrently "vite" "node api.js"`: false, "tsc && node --watch dist/a.js": false, "cd web": false,
		"vite preview": false, "turbo dev": false, "bundle exec jekyll serve": false, "go run ./cmd/parcel": false,
		"node a.js --reload-interval 5": false, "node a.js --hotel=7": false, "ng serve --watch=false": false,
		"npm run dev -- --port {port} --host": true, "npm run api -- --port=80": false, "npm run dev -- preview": false,
		"ng serve --no-watch": false, "node --watch-path=src a.js": false, "uvicorn a:app --reload --reload-dir a": false,
		"esbuild a.js --watch --serve": true, "php -S 127.0.0.1:80": true, "bun --hot a.ts": true, "hugo server": true,
		"node --watch a.js": false, "tsx watch a.ts": false, "fastapi dev": false, "flask run --debug": false, "air": false,
		"nest start --watch": false, "./server --watch": false, "dotnet watch run": true,
	} {
		if got := NeedsNoRestart(dir, command); got != want {
			t.Errorf("NeedsNoRestart(%q) = %t, want %t", command, got, want)
		}
	}
}

func TestProcessNeedsNoRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	packageWithScripts("css", "node build.mjs --watch", "types", "tsc -w", "watch", "nodemon worker.js").write(t, dir)
	for command, want := range map[string]bool{
		"npx esbuild app.js --bundle --watch":      true,
		"yarn build --watch=forever":               true,
		"bin/rails tailwindcss:watch":              true,
		"yarn watch:css":                           true,
		"npx tailwindcss -i in.css -o out.css -w":  true,
		"npx vite build --watch":                   true,
		"cargo watch -x build":                     true,
		"npm run css":                              true,
		"npm run types":                            true,
		"npx vite":                                 true,
		"npm run watch":                            false,
		"cargo watch -x run":                       false,
		"node --watch worker.js":                   false,
		"node --import tsx --watch worker.ts":      false,
		"deno run -A --watch worker.ts":            false,
		"npx tsx watch worker.ts":                  false,
		"make && npx vite":                         false,
		"bundle exec sidekiq":                      false,
		"python watch.py":                          false,
		"node watchdog.js --watchlist stocks":      false,
		"gunicorn -w 4 worker:app":                 false,
		"celery -A stopwatch worker --queue=watch": false,
	} {
		if got := ProcessNeedsNoRestart(dir, command); got != want {
			t.Errorf("ProcessNeedsNoRestart(%q) = %t, want %t", command, got, want)
		}
	}
}

func TestReloadsItself(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	packageWithScripts("dev", "vite", "start", "tsc --watch & node a.js").
		with("deno.json", `{"tasks": {"start": "deno run --watch a.ts"}}`).write(t, dir)
	for command, want := range map[string]bool{
		"npm run dev": true, "npm start": false, "deno task start": true, "go run .": false, "vite preview": false,
		"python3 manage.py runserver": true, "python3 manage.py runserver --noreload 80": false,
		"slimfaas files .": true, "php -S 127.0.0.1:80": true, "uvicorn a:app --reload": true,
	} {
		if ReloadsItself(dir, command) != want {
			t.Errorf("%s: want %t", command, want)
		}
	}
}
