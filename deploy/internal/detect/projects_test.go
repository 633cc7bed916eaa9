package detect

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// packageWithScripts returns a project whose package.json has the given pairs of script name and command.
func packageWithScripts(pairs ...string) files {
	scripts := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		scripts[pairs[i]] = pairs[i+1]
	}
	text, _ := json.Marshal(map[string]any{"scripts": scripts})
	return files{"package.json": string(text)}
}

// with returns a copy with the given pairs of file name and content added.
func (projectFiles files) with(pairs ...string) files {
	projectFiles = maps.Clone(projectFiles)
	for i := 0; i < len(pairs); i += 2 {
		projectFiles[pairs[i]] = pairs[i+1]
	}
	return projectFiles
}

// projectCase is a project, as a map from path to file content, and what Detect should make of it.
type projectCase struct {
	files files
	// want is the start command or, if Detect should fail, a part of its error message.
	want string
}

// checkCommands writes each case's files to a new directory, and checks the start command that Detect finds.
// environ usually comes from environWith, whose PATH holds only stubs of the named programs.
func checkCommands(t *testing.T, environ []string, cases map[string]projectCase) {
	t.Helper()
	for name, c := range cases {
		dir := t.TempDir()
		c.files.write(t, dir)
		detected, err := Detect(dir, nil, environ)
		if err != nil {
			t.Errorf("%s: Detect() failed: %v", name, err)
			continue
		}
		mustReadManifest(t, dir, detected)
		if got := detected.Functions[0].Command; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// The `start` script of package.json is preferred to `dev`, unless it needs build output that does not exist.
func TestDevScriptIsChosenWhenBuildOutputIsMissing(t *testing.T) {
	t.Parallel()
	const dev, start = "npm run dev", "npm start"
	nextProject := func(start string, moreScripts ...string) files {
		return packageWithScripts(append([]string{"dev", "next dev", "build", "next build", "start", start},
			moreScripts...)...)
	}
	routerProject := packageWithScripts("dev", "react-router dev", "build", "react-router build",
		"start", "react-router-serve ./build/server/index.js")
	customServerProject := packageWithScripts("dev", "cross-env NODE_ENV=development node server.js",
		"build", "react-router build",
		"start", "node server.js").
		with("server.js", `const BUILD_PATH = "./build/server/index.js"`)
	nuxt := packageWithScripts("dev", "nuxt dev", "build", "nuxt build", "start", "node .output/server/index.mjs")
	vitePreviewProject := packageWithScripts("dev", "vite", "start", "vite preview")
	checkCommands(t, environWith(t, "npm"), map[string]projectCase{
		"new Next.js":          {nextProject("next start"), dev},
		"after next dev":       {nextProject("next start").with(".next/dev/trace", "", ".next/build-manifest.json", ""), dev},
		"built Next.js":        {nextProject("next start").with(".next/BUILD_ID", "x"), start},
		"flags and variables":  {nextProject("cross-env A=1 next start -p ${PORT:-3000}"), dev},
		"after a migration":    {nextProject("prisma migrate deploy && next start"), dev},
		"through a script":     {nextProject("npm run serve", "serve", "next start"), dev},
		"start builds":         {nextProject("next build && next start"), start},
		"prestart builds":      {nextProject("next start", "prestart", "npm run build"), start},
		"start runs dev":       {nextProject("next dev"), start},
		"no dev script":        {packageWithScripts("start", "next start"), start},
		"built in a subfolder": {nextProject("next start web").with("web/.next/BUILD_ID", "x"), start},
		"built in distDir": {nextProject("next start").with("next.config.ts", `{distDir: "out/x"}`,
			"out/x/BUILD_ID", "x"), start},
		"computed distDir": {nextProject("next start").with("next.config.js", `{distDir: dir}`,
			".prod/BUILD_ID", "x"), start},
		"empty distDir":       {nextProject("next start").with("next.config.js", `{distDir: 'build'}`), dev},
		"standalone Next.js":  {nextProject("node .next/standalone/server.js"), dev},
		"custom Next.js":      {nextProject("NODE_ENV=production node server.js").with("server.js", `require("next")`), dev},
		"script calls itself": {nextProject("npm run start"), start},

		"new React Router":    {routerProject, dev},
		"built React Router":  {routerProject.with("build/server/index.js", ""), start},
		"custom server":       {customServerProject, dev},
		"built custom server": {customServerProject.with("build/server/index.js", ""), start},
		"Remix": {packageWithScripts("dev", "remix vite:dev", "start", "remix-serve ./build/server/index.js"),
			dev},
		"SolidStart": {packageWithScripts("dev", "vinxi dev", "start", "vinxi start").with(".vinxi/x", ""), dev},
		"built SolidStart": {packageWithScripts("dev", "vinxi dev",
			"start", "vinxi start").with(".output/server/index.mjs", ""), start},
		"Nuxt":             {nuxt, dev},
		"built Nuxt":       {nuxt.with(".output/server/index.mjs", ""), start},
		"SvelteKit":        {packageWithScripts("dev", "vite dev", "build", "vite build", "start", "node build"), dev},
		"Vite preview":     {vitePreviewProject, dev},
		"Vite with outDir": {vitePreviewProject.with("vite.config.js", "outDir: 'www'"), start},
		"Express":          {packageWithScripts("dev", "nodemon", "start", "node server.js").with("server.js", ""), start},
		"NestJS": {packageWithScripts("dev", "nest start --watch", "build", "nest build",
			"start", "nest start"), start},
	})
}

func TestDevScriptIsChosenWhenStartOnlyRunsAMissingFile(t *testing.T) {
	t.Parallel()
	const dev, start = "npm run dev", "npm start"
	project := func(start string, moreScripts ...string) files {
		return packageWithScripts(append([]string{"dev", "tsx watch src/index.ts", "build", "tsc", "start", start},
			moreScripts...)...).with("src/index.ts", "")
	}
	checkCommands(t, environWith(t, "npm"), map[string]projectCase{
		"new TypeScript":      {project("node dist/index.js"), dev},
		"no extension":        {project("NODE_ENV=production node ./dist/main"), dev},
		"flags and arguments": {project("node -r dotenv/config --no-warnings dist/index.js --port 3000"), dev},
		"through a script":    {project("npm run serve", "serve", "bun run dist/index.js"), dev},

		"built":                 {project("node dist/index.js").with("dist/index.js", ""), start},
		"built, no extension":   {project("node dist/main").with("dist/main.js", ""), start},
		"a directory":           {project("node ."), start},
		"start compiles":        {project("tsc && node dist/index.js"), start},
		"prestart compiles":     {project("node dist/index.js", "prestart", "tsc"), start},
		"prestart does a thing": {project("node dist/index.js", "prestart", "./prepare"), start},
		"another command":       {project("node dist/index.js || node fallback.js"), start},
		"a loader":              {project("node --import tsx src/index.js"), start},
		"Bun finds the source":  {project("bun src/index"), start},
		"a program of Bun":      {project("bun run serve"), start},
		"outside the project":   {project("node ../server/index.js"), start},
		"no dev script":         {packageWithScripts("start", "node dist/index.js"), start},
	})
}

func TestStreamlitImportForms(t *testing.T) {
	t.Parallel()
	const want = "python3 -m streamlit run app.py --server.headless true --server.port $PORT"
	checkCommands(t, environWith(t, "python3"), map[string]projectCase{
		"in a list":         {files{"app.py": "import os, pandas as pd, streamlit as st\n"}, want},
		"after a semicolon": {files{"app.py": "import os; import streamlit as st\n"}, want},
		"async main":        {files{"app.py": "import streamlit\nif __name__ == '__main__':\n    asyncio.run(main())\n"}, want},
		"own launcher": {
			files{"app.py": "import streamlit\nif __name__ == '__main__':\n    bootstrap.run('page.py')\n"}, "python3 app.py",
		},
		"byte order mark": {files{"app.py": "\ufeffimport streamlit as st\n"}, want},
	})
	dir := t.TempDir()
	files{"app.py": "import ui\n"}.write(t, dir)
	_, err := Detect(dir, nil, environWith(t, "python3"))
	if err == nil || !strings.Contains(err.Error(), "python3 app.py") || strings.Contains(err.Error(), "add one") {
		t.Errorf("the advice for an unknown app.py is: %v", err)
	}
}

// The guide's next step after `slimfaas init` is to change IdleTimeout, which the longer name would override.
func TestManifestHasIdleTimeout(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files{"index.html": ""}.write(t, dir)
	detected, err := Detect(dir, nil, environWith(t))
	text := string(detected.Manifest)
	if err != nil {
		t.Fatalf("Detect() failed: %v", err)
	}
	if !strings.Contains(text, "SlimFaas/IdleTimeout") {
		t.Errorf("generated manifest =\n%s\nwant SlimFaas/IdleTimeout in it", text)
	}
	if strings.Contains(text, "TimeoutSecond") {
		t.Errorf("generated manifest =\n%s\nwant no TimeoutSecond in it", text)
	}
}

// An asset script is a script of package.json that only builds CSS or JavaScript and serves nothing. It must
// not be chosen as the start command if the project has a real application.
func TestAssetScriptsDoNotHideTheApplication(t *testing.T) {
	t.Parallel()
	// flask is the command for flaskHello, the source of a minimal Flask application.
	const flask = "python3 -m flask --app app run --port $PORT"
	page := files{
		"package.json": "{}", "index.html": `<script defer src="./app.js?v=2"></script>`, "app.js": "document.title = 'x'",
	}
	jekyll := files{"_config.yml": "", "index.html": "---\n---\n"}
	checkCommands(t, environWith(t, "npm", "python3"), map[string]projectCase{
		"Symfony with Encore": {packageWithScripts("dev", "encore dev").with("public/index.php", ""),
			"php -S 127.0.0.1:$PORT -t public"},
		"Flask with Tailwind": {packageWithScripts("dev", "npx @tailwindcss/cli -i a.css -o b.css --watch").with("app.py",
			flaskHello), flask},
		"assets in start": {packageWithScripts("start", "sass --watch a:b").with("app.py", flaskHello), flask},
		"several tools": {
			packageWithScripts("dev", "run-p watch:*", "watch:js", "esbuild a.js --watch", "watch:css", "postcss a.css -w").
				with("go.mod", "module x", "main.go", goMain), "go run .",
		},
		"page with Tailwind": {packageWithScripts("dev", "tailwindcss --watch").with("index.html", ""),
			"slimfaas files ."},
		"only an asset script": {packageWithScripts("dev", "tailwindcss --watch").with("index.js", ""), "npm run dev"},
		"esbuild serves": {packageWithScripts("dev", "esbuild a.js --servedir=.").with("index.html", ""),
			"npm run dev"},
		"assets and the server": {packageWithScripts("dev", "tailwindcss --watch & flask run").with("app.py", flaskHello),
			"npm run dev"},
		"Rollup with a server": {
			files{
				"package.json": `{"scripts":{"dev":"rollup -cw"},"devDependencies":{"rollup-plugin-serve":"1"}}`,
				"index.html":   "", "node_modules/": "",
			}, "npm run dev",
		},
		"browser script":           {page, "slimfaas files ."},
		"server.js and index.html": {page.with("server.js", ""), "node server.js"},
		"script is a server":       {page.with("app.js", "app.listen(3000)"), "node app.js"},
		"built Jekyll":             {jekyll.with("_site/index.html", ""), "slimfaas files _site"},
		"unbuilt Jekyll":           {jekyll, "slimfaas files ."},
	})
}

func TestPythonEnvironments(t *testing.T) {
	t.Parallel()
	const uvicorn = " -m uvicorn main:app --port $PORT"
	app := files{"main.py": fastapiHello}
	pathVariable := environWith(t, "python3", "uv", "poetry")[0]
	checkCommands(t, []string{pathVariable, "CONDA_PREFIX=/conda", "CONDA_DEFAULT_ENV=base"}, map[string]projectCase{
		// venvPython is the path of the interpreter in the project's virtual environment.
		"venv over conda's base": {app.with(venvPython, ""), venvPython + uvicorn},
		"uv":                     {app.with("uv.lock", ""), "uv run python" + uvicorn},
		"uv with a venv":         {app.with("uv.lock", "", venvPython, ""), venvPython + uvicorn},
		"Poetry": {files{"manage.py": djangoManage, "poetry.lock": ""},
			"poetry run python manage.py runserver --noreload $PORT"},
		"Pipenv, not installed": {app.with("Pipfile.lock", ""), "python3" + uvicorn},
	})
	checkCommands(t, []string{
		pathVariable, "CONDA_PREFIX=/conda/envs/shop", "CONDA_DEFAULT_ENV=shop",
	}, map[string]projectCase{
		"an activated conda environment": {app.with(venvPython, "", "uv.lock", ""), "python3" + uvicorn},
	})
}

const (
	shopCargoTOML     = "[package]\nname = \"shop\"\nversion = \"0.1.0\"\n"
	springPom         = "<project><build><plugins><plugin><artifactId>spring-boot-maven-plugin</artifactId></plugin></plugins></build></project>"
	aspNetProjectFile = `<Project Sdk="Microsoft.NET.Sdk.Web"></Project>`
)

func TestCompiledProjectsAndHugo(t *testing.T) {
	t.Parallel()
	cargo := files{"Cargo.toml": shopCargoTOML, "src/main.rs": ""}
	hugo := files{"hugo.toml": ""}
	quarkus := " " + strings.Join(quarkusFlags, " ")
	const urls = " -- --urls http://127.0.0.1:$PORT"
	checkCommands(t, environWith(t), map[string]projectCase{
		"Cargo": {cargo, "cargo run"},
		"renamed binary": {cargo.with("Cargo.toml",
			shopCargoTOML+"[[bin]]\nrequired-features = [\"a\"]\nname = \"x\"\npath = \"src/main.rs\"\n"), "cargo run"},
		"default-run": {cargo.with("Cargo.toml", shopCargoTOML+"default-run = \"shop\"\n", "src/bin/tool.rs", ""),
			"cargo run"},
		"binary named server": {cargo.with("src/bin/server/main.rs", ""), "cargo run --bin server"},
		"Cargo workspace": {
			files{
				"Cargo.toml": "[workspace]\nmembers = [\n  \"crates/*\", # all\n]\n", "crates/a/Cargo.toml": shopCargoTOML,
				"crates/a/src/main.rs": "",
			},
			"cargo run --bin shop",
		},
		"Cargo with index.html": {cargo.with("index.html", ""), "slimfaas files ."},

		"Spring Boot":   {files{"pom.xml": springPom}, "mvn spring-boot:run"},
		"Maven wrapper": {files{"pom.xml": springPom, "mvnw": ""}, "./mvnw spring-boot:run"},
		"Quarkus":       {files{"pom.xml": "<artifactId>quarkus-maven-plugin</artifactId>"}, "mvn quarkus:dev" + quarkus},
		"main class":    {files{"pom.xml": "<exec.mainClass>App</exec.mainClass>"}, "mvn compile exec:java"},
		"Gradle": {
			files{"build.gradle.kts": "plugins {\n  id(\"org.springframework.boot\") version \"3.5.0\"\n}", "gradlew": ""},
			"./gradlew --no-daemon bootRun",
		},
		"Quarkus with Gradle": {files{"build.gradle": "plugins {\n  id 'io.quarkus'\n}"},
			"gradle --no-daemon quarkusDev" + quarkus},
		"gradle init": {
			files{
				"settings.gradle.kts": "", "app/build.gradle.kts": "plugins {\n    application\n}",
				"build.gradle.kts": "plugins {\n  id(\"org.springframework.boot\") apply false\n}",
			}, "gradle --no-daemon run",
		},

		"ASP.NET Core": {files{"Shop.csproj": aspNetProjectFile}, "dotnet run --project Shop.csproj" + urls},
		"solution": {
			files{
				"Shop.slnx": "", "src/Api/Api.fsproj": aspNetProjectFile, "Tests/Tests.csproj": `<Project Sdk="Microsoft.NET.Sdk">`,
			},
			"dotnet run --project src/Api/Api.fsproj" + urls,
		},
		"console project": {files{"a.csproj": "<OutputType>Exe</OutputType>"}, "dotnet run --project a.csproj"},

		"Hugo":              {hugo, hugoServerCommand},
		"older Hugo":        {files{"config.toml": "baseURL = 'x'", "content/": "", "go.mod": "module x"}, hugoServerCommand},
		"after hugo server": {hugo.with("public/index.html", `<script src="/livereload.js?mindelay=10">`), hugoServerCommand},
		"built Hugo":        {hugo.with("public/index.html", "<h1>"), "slimfaas files public"},
	})
}

func TestSpringBootGetsItsPortAndWrapper(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files{"pom.xml": springPom, "mvnw": ""}.write(t, dir)
	if err := os.Chmod(filepath.Join(dir, "mvnw"), 0o600); err != nil {
		t.Fatal(err)
	}
	detected, err := Detect(dir, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	f := mustReadManifest(t, dir, detected).Functions[0]
	if got := f.Environment["SERVER_PORT"]; got != "{port}" {
		t.Errorf("SERVER_PORT = %q, want {port}", got)
	}
	if got, want := strings.Join(f.Command, " "), "sh mvnw spring-boot:run"; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}

func TestUndetectedProjectsGetAdvice(t *testing.T) {
	t.Parallel()
	packages := files{"apps/web/package.json": `{"scripts":{"dev":"vite"}}`, "apps/lib/package.json": `{}`}
	for name, c := range map[string]projectCase{
		"Dockerfile": {files{"Dockerfile": ""}, "docker run"},
		"compose file": {files{"Dockerfile": "", "compose.yaml": ""},
			"compose.yaml. To scale its services to zero, see " +
				"https://github.com/slimfaas/slimfaas/blob/main/docs/getting-started/compose.md"},
		"npm workspaces": {packages.with("package.json", `{"workspaces":["./apps/*"]}`), "of a package: apps/web"},
		"Yarn workspaces": {packages.with("package.json", `{"workspaces":{"packages":["apps/*"]}}`),
			"of a package: apps/web"},
		"pnpm workspace":   {packages.with("pnpm-workspace.yaml", "packages:\n  - apps/**\n"), "of a package: apps/web"},
		"Maven modules":    {files{"pom.xml": "<packaging>pom</packaging>" + springPom}, "in the Maven module"},
		"Gradle library":   {files{"build.gradle": "plugins { id 'java-library' }"}, "Gradle task"},
		"Cargo library":    {files{"Cargo.toml": shopCargoTOML, "src/lib.rs": ""}, "has no binary"},
		"several binaries": {files{"Cargo.toml": shopCargoTOML, "src/bin/a.rs": "", "src/bin/b.rs": ""}, "cargo run --bin a"},
		"several projects": {files{
			"a.sln": "", "A/A.csproj": aspNetProjectFile, "B/B.csproj": aspNetProjectFile,
		}, "dotnet run --project A/A.csproj"},
		"Zola is not Hugo": {files{"config.toml": "base_url = 'x'", "content/": ""}, "add one of these"},
	} {
		dir := t.TempDir()
		c.files.write(t, dir)
		_, err := Detect(dir, nil, environWith(t, "npm"))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want advice with %q", name, err, c.want)
		}
	}
}
