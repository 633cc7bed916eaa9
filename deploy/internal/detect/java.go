package detect

import (
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// jvmFrameworks lists how Maven and Gradle start an application, by what the build file mentions. The first match wins.
var jvmFrameworks = []struct {
	name          string
	mavenPattern  *lazyregexp.Regexp
	mavenArgs     []string
	gradlePattern *lazyregexp.Regexp
	gradleArgs    []string
	portVariable  string // the environment variable that sets the port; if empty, the port is detected at run time
}{
	{
		"Quarkus",
		lazyregexp.MustCompile(`quarkus-maven-plugin`), append([]string{"quarkus:dev"}, quarkusFlags...),
		lazyregexp.MustCompile(`io\.quarkus|plugins\.quarkus`), append([]string{"quarkusDev"}, quarkusFlags...),
		"QUARKUS_HTTP_PORT",
	},
	{
		"Micronaut",
		lazyregexp.MustCompile(`micronaut-maven-plugin`), []string{"mn:run"},
		lazyregexp.MustCompile(`io\.micronaut\.(?:minimal\.)?application|plugins\.micronaut`), []string{"run"},
		"MICRONAUT_SERVER_PORT",
	},
	{
		"Spring Boot",
		lazyregexp.MustCompile(`spring-boot-(?:maven-plugin|starter-parent)`), []string{"spring-boot:run"},
		lazyregexp.MustCompile(`["']org\.springframework\.boot["']|plugins\.spring.?(?:framework.?)?[bB]oot`),
		[]string{"bootRun"},
		"SERVER_PORT",
	},
	{
		"a main class",
		lazyregexp.MustCompile(`(?s)exec-maven-plugin.*<mainClass>|<exec\.mainClass>`), []string{"compile", "exec:java"},
		lazyregexp.MustCompile(
			`(?m)["']application["']|(?:^|[{;])\s*application\s*(?:$|[{};])|io\.ktor\.plugin|plugins\.ktor`),
		[]string{"run"},
		"",
	},
}

// quarkusFlags turn off the debugger's port, the interactive console and the prompt about analytics.
var quarkusFlags = []string{"-Ddebug=false", "-Dquarkus.console.enabled=false", "-Dquarkus.analytics.disabled=true"}

var (
	xmlCommentPattern = lazyregexp.MustCompile(`(?s)<!--.*?-->`)
	// mavenParentPattern matches a pom.xml that only groups other modules, and has no application itself.
	mavenParentPattern = lazyregexp.MustCompile(`<packaging>\s*pom\s*</packaging>`)
	// gradleInactiveLinePattern matches comment lines, and plugins that are declared with `apply false`.
	gradleInactiveLinePattern = lazyregexp.MustCompile(`(?m)^\s*//.*$|^.*apply\W+false.*$`)
	gradleBuildFiles          = []string{"build.gradle", "build.gradle.kts"}
)

// detectMaven returns the start command of a Maven project with a single module. It returns nil and no error
// for any other project.
func detectMaven(pr project) (*startCommand, error) {
	pom := xmlCommentPattern.ReplaceAllString(pr.readFile("pom.xml"), "")
	if mavenParentPattern.MatchString(pom) {
		return nil, nil
	}
	for _, framework := range jvmFrameworks {
		if framework.mavenPattern.MatchString(pom) {
			return &startCommand{
				argv:         slices.Concat(pr.buildToolCommand("mvnw", "mvn"), framework.mavenArgs),
				environment:  portEnvironment(framework.portVariable),
				detectedFrom: "pom.xml, " + framework.name,
			}, nil
		}
	}
	return nil, nil
}

// detectGradle returns the start command of a Gradle project, or of its only subproject that has an
// application. It returns nil and no error for any other project.
func detectGradle(pr project) (*startCommand, error) {
	if command := pr.gradleStartCommand("."); command != nil {
		return command, nil
	}
	if !pr.hasFile("settings.gradle") && !pr.hasFile("settings.gradle.kts") {
		return nil, nil
	}
	var commands []*startCommand
	for _, dir := range pr.listDirs(".") {
		if command := pr.gradleStartCommand(dir); command != nil {
			commands = append(commands, command)
		}
	}
	if len(commands) != 1 {
		return nil, nil
	}
	return commands[0], nil
}

// gradleStartCommand returns the command for the application that the build file in dir defines, or nil.
func (pr project) gradleStartCommand(dir string) *startCommand {
	for _, name := range gradleBuildFiles {
		name = path.Join(dir, name)
		script := gradleInactiveLinePattern.ReplaceAllString(pr.readFile(name), "")
		for _, framework := range jvmFrameworks {
			if !framework.gradlePattern.MatchString(script) {
				continue
			}
			// A shared Gradle daemon would run the application outside the function's process tree, where it
			// could not be stopped.
			return &startCommand{
				argv: slices.Concat(pr.buildToolCommand("gradlew", "gradle"), []string{"--no-daemon"},
					framework.gradleArgs),
				environment:  portEnvironment(framework.portVariable),
				detectedFrom: name + ", " + framework.name,
			}
		}
	}
	return nil
}

// buildToolCommand returns the command for the project's wrapper script if it has one, and the installed tool
// otherwise.
func (pr project) buildToolCommand(wrapper, tool string) []string {
	info, err := os.Stat(filepath.Join(pr.dir, wrapper))
	switch {
	case err != nil || !info.Mode().IsRegular():
		return []string{tool}
	case info.Mode()&0o100 == 0: // a ZIP file or a commit from Windows loses the executable bit
		return []string{"sh", wrapper}
	}
	return []string{"./" + wrapper}
}

// portEnvironment returns an environment that sets variable to the placeholder {port}, which is replaced with
// the assigned port when the application starts. It returns nil if variable is empty.
func portEnvironment(variable string) map[string]string {
	if variable == "" {
		return nil
	}
	return map[string]string{variable: "{port}"}
}
