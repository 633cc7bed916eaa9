package detect

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// supportedFileDescriptions lists the files that detection looks for, as they are described in notFoundError's message.
var supportedFileDescriptions = []string{
	"slimfaas.local.yaml",
	"Procfile (with `web:`)",
	"package.json (with a script `start` or `dev`)",
	"deno.json",
	"index.ts (Bun)",
	"manage.py (Django)",
	"app.py or main.py (Flask, FastAPI)",
	"bin/rails",
	"config.ru",
	"app.rb (Sinatra)",
	"artisan",
	"index.php",
	"go.mod",
	"index.html",
	"hugo.toml",
	"Cargo.toml",
	"pom.xml",
	"build.gradle",
	"*.csproj",
}

// notFoundError explains what to do in a project where no application was detected.
func (pr project) notFoundError() error {
	var advice []string
	if packageDirs := pr.runnableWorkspaceDirs(); len(packageDirs) > 0 {
		advice = append(advice,
			fmt.Sprintf("This is the root of a workspace, and its package.json has no `start` or `dev` script. "+
				"Run `slimfaas up` in the directory of a package: %s", joinTruncated(packageDirs)))
	}
	if pr.hasFile("pom.xml") {
		advice = append(advice, "Run `slimfaas up` in the Maven module that has the application, "+
			"or give the command, as in `slimfaas up -- java -jar target/app.jar`")
	} else if slices.ContainsFunc(append([]string{"settings.gradle", "settings.gradle.kts"}, gradleBuildFiles...),
		pr.hasFile) {
		advice = append(advice, "Give the Gradle task that starts it, as in `slimfaas up -- ./gradlew --no-daemon :app:run`")
	}
	if pr.hasFile("Cargo.toml") {
		advice = append(advice,
			"Cargo.toml has no binary. Give the command, as in `slimfaas up -- cargo run --example server`")
	}
	composeFiles := []string{"compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"}
	if i := slices.IndexFunc(composeFiles, pr.hasFile); i >= 0 {
		advice = append(advice,
			"`slimfaas up` does not read "+composeFiles[i]+". To scale its services to zero, see "+
				"https://github.com/slimfaas/slimfaas/blob/main/docs/getting-started/compose.md")
	} else if pr.hasFile("Dockerfile") || pr.hasFile("Containerfile") {
		advice = append(advice, "`slimfaas up` does not build images. Build yours and run "+
			"`slimfaas up -- docker run --rm -p 127.0.0.1:{port}:8080 IMAGE` with the container's port, "+
			"or see https://github.com/slimfaas/slimfaas/blob/main/docs/operations/docker.md")
	}
	pythonFiles := []string{"app.py", "main.py"}
	if i := slices.IndexFunc(pythonFiles, pr.hasFile); i >= 0 && len(advice) == 0 {
		advice = append(advice, fmt.Sprintf("%s does not start a server of a known framework. "+
			"Give the command, as in `slimfaas up -- %s %[1]s`", pythonFiles[i], strings.Join(pr.pythonCommand(), " ")))
	}
	if len(advice) == 0 {
		advice = []string{
			"Give the command, as in `slimfaas up -- npm start`, " +
				"or add one of these files: " + strings.Join(supportedFileDescriptions, ", "),
		}
	}
	return errors.New("no web application detected " +
		"in " + pr.dir + ". " + strings.Join(advice, ". "))
}

// runnableWorkspaceDirs returns the directories of an npm, Yarn or pnpm workspace that have a start or dev
// script.
func (pr project) runnableWorkspaceDirs() (dirs []string) {
	for _, pattern := range pr.workspacePatterns() {
		for _, dir := range pr.glob(pattern) {
			var p packageJSON
			err := json.Unmarshal([]byte(pr.readFile(path.Join(dir, "package.json"))), &p)
			if err == nil && asString(p.Scripts["start"])+asString(p.Scripts["dev"]) != "" && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// joinTruncated joins names with commas for a message. It cuts a long list short with an ellipsis.
func joinTruncated(names []string) string {
	const limit = 8
	if len(names) > limit {
		return strings.Join(names[:limit], ", ") + ", …"
	}
	return strings.Join(names, ", ")
}
