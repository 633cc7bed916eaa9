package detect

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// known lists the files that detection looks for.
var known = []string{
	"slimfaas.local.yaml",
	"Procfile (with `web:`)",
	"package.json (with a script `start` or `dev`)",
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

// notFoundError explains what to do in a folder where no application was detected.
func (f folder) notFoundError() error {
	var advice []string
	if packages := f.workspaceApplications(); len(packages) > 0 {
		advice = append(advice, fmt.Sprintf("This is the root of a workspace, and its package.json has no `start` or `dev` script. "+
			"Run `slimfaas up` in the folder of a package: %s", listSome(packages)))
	}
	if f.has("pom.xml") {
		advice = append(advice, "Run `slimfaas up` in the Maven module that has the application, "+
			"or give the command, as in `slimfaas up -- java -jar target/app.jar`")
	} else if slices.ContainsFunc(append([]string{"settings.gradle", "settings.gradle.kts"}, gradleFiles...), f.has) {
		advice = append(advice, "Give the Gradle task that starts it, as in `slimfaas up -- ./gradlew --no-daemon :app:run`")
	}
	if f.has("Cargo.toml") {
		advice = append(advice, "Cargo.toml has no binary. Give the command, as in `slimfaas up -- cargo run --example server`")
	}
	composeFiles := []string{"compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"}
	if i := slices.IndexFunc(composeFiles, f.has); i >= 0 {
		advice = append(advice, "`slimfaas up` does not read "+composeFiles[i]+". To scale its services to zero, see docs/compose.md")
	} else if f.has("Dockerfile") || f.has("Containerfile") {
		advice = append(advice, "`slimfaas up` does not build images. Build yours and run "+
			"`slimfaas up -- docker run --rm -p 127.0.0.1:{port}:8080 IMAGE` with the container's port, or see docs/compose.md")
	}
	if len(advice) == 0 {
		advice = []string{"Say it, as in `slimfaas up -- npm start`. Or add one of these: " + strings.Join(known, ", ")}
	}
	return errors.New("nothing in " + f.dir + " says how a web application starts. " + strings.Join(advice, ". "))
}

// workspaceApplications returns the folders of an npm, Yarn or pnpm workspace that have a start or dev script.
func (f folder) workspaceApplications() (dirs []string) {
	var npm struct {
		Workspaces []string `json:"Workspaces"`
	}
	var yarn struct {
		Workspaces struct {
			Packages []string `json:"Packages"`
		} `json:"Workspaces"`
	}
	var pnpm struct{ Packages []string }
	root := []byte(f.read("package.json"))
	// At most one of the three forms fits, so errors are expected.
	_, _, _ = json.Unmarshal(root, &npm), json.Unmarshal(root, &yarn), yaml.Unmarshal([]byte(f.read("pnpm-workspace.yaml")), &pnpm)
	for _, pattern := range slices.Concat(npm.Workspaces, yarn.Workspaces.Packages, pnpm.Packages) {
		for _, dir := range f.glob(pattern) {
			var p packageJSON
			err := json.Unmarshal([]byte(f.read(path.Join(dir, "package.json"))), &p)
			if err == nil && word(p.Scripts["start"])+word(p.Scripts["dev"]) != "" && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// listSome joins the first few names for a message.
func listSome(names []string) string {
	const limit = 8
	if len(names) > limit {
		return strings.Join(names[:limit], ", ") + ", …"
	}
	return strings.Join(names, ", ")
}
