package detect

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
)

// jvmFrameworks lists how Maven and Gradle start an application, by what the build file mentions. The first match wins.
var jvmFrameworks = []struct {
	name         string
	maven        *regexp.Regexp
	mavenArgs    []string
	gradle       *regexp.Regexp
	gradleArgs   []string
	portVariable string // empty: the supervisor detects the port
}{
	{
		"Quarkus",
		regexp.MustCompile(`quarkus-maven-plugin`), append([]string{"quarkus:dev"}, quarkusFlags...),
		regexp.MustCompile(`io\.quarkus|plugins\.quarkus`), append([]string{"quarkusDev"}, quarkusFlags...),
		"QUARKUS_HTTP_PORT",
	},
	{
		"Micronaut",
		regexp.MustCompile(`micronaut-maven-plugin`), []string{"mn:run"},
		regexp.MustCompile(`io\.micronaut\.(?:minimal\.)?application|plugins\.micronaut`), []string{"run"},
		"MICRONAUT_SERVER_PORT",
	},
	{
		"Spring Boot",
		regexp.MustCompile(`spring-boot-(?:maven-plugin|starter-parent)`), []string{"spring-boot:run"},
		regexp.MustCompile(`["']org\.springframework\.boot["']|plugins\.spring.?(?:framework.?)?[bB]oot`),
		[]string{"bootRun"},
		"SERVER_PORT",
	},
	{
		"a main class",
		regexp.MustCompile(`(?s)exec-maven-plugin.*<mainClass>|<exec\.mainClass>`), []string{"compile", "exec:java"},
		regexp.MustCompile(`(?m)["']application["']|(?:^|[{;])\s*application\s*(?:$|[{};])|io\.ktor\.plugin|plugins\.ktor`),
		[]string{"run"},
		"",
	},
}

// quarkusFlags turn off the debugger's port, the interactive console and the prompt about analytics.
var quarkusFlags = []string{"-Ddebug=false", "-Dquarkus.console.enabled=false", "-Dquarkus.analytics.disabled=true"}

var (
	xmlComment     = regexp.MustCompile(`(?s)<!--.*?-->`)
	mavenParent    = regexp.MustCompile(`<packaging>\s*pom\s*</packaging>`)
	gradleInactive = regexp.MustCompile(`(?m)^\s*//.*$|^.*apply\W+false.*$`)
	gradleFiles    = []string{"build.gradle", "build.gradle.kts"}
)

// detectMaven starts the application of a Maven project with a single module.
func detectMaven(f project) (*startCommand, error) {
	pom := xmlComment.ReplaceAllString(f.readFile("pom.xml"), "")
	if mavenParent.MatchString(pom) {
		return nil, nil
	}
	for _, framework := range jvmFrameworks {
		if framework.maven.MatchString(pom) {
			return &startCommand{
				argv:        slices.Concat(f.wrapperOr("mvnw", "mvn"), framework.mavenArgs),
				environment: portEnvironment(framework.portVariable),
				evidence:    "pom.xml, " + framework.name,
			}, nil
		}
	}
	return nil, nil
}

// detectGradle starts the application of a Gradle project, or of its only subproject that has one.
func detectGradle(f project) (*startCommand, error) {
	if w := f.gradleApplication("."); w != nil {
		return w, nil
	}
	if !f.hasFile("settings.gradle") && !f.hasFile("settings.gradle.kts") {
		return nil, nil
	}
	var found []*startCommand
	for _, dir := range f.listDirs(".") {
		if w := f.gradleApplication(dir); w != nil {
			found = append(found, w)
		}
	}
	if len(found) != 1 {
		return nil, nil
	}
	return found[0], nil
}

func (pr project) gradleApplication(dir string) *startCommand {
	for _, name := range gradleFiles {
		name = path.Join(dir, name)
		script := gradleInactive.ReplaceAllString(pr.readFile(name), "")
		for _, framework := range jvmFrameworks {
			if !framework.gradle.MatchString(script) {
				continue
			}
			// A shared daemon would run the application outside the function's processes, where it could not be stopped.
			return &startCommand{
				argv:        slices.Concat(pr.wrapperOr("gradlew", "gradle"), []string{"--no-daemon"}, framework.gradleArgs),
				environment: portEnvironment(framework.portVariable),
				evidence:    name + ", " + framework.name,
			}
		}
	}
	return nil
}

// wrapperOr returns the command for the project's wrapper script if it has one, and the installed tool otherwise.
func (pr project) wrapperOr(wrapper, tool string) []string {
	info, err := os.Stat(filepath.Join(pr.dir, wrapper))
	switch {
	case err != nil || !info.Mode().IsRegular():
		return []string{tool}
	case info.Mode()&0o100 == 0: // a ZIP file or a commit from Windows loses the executable bit
		return []string{"sh", wrapper}
	}
	return []string{"./" + wrapper}
}

func portEnvironment(variable string) map[string]string {
	if variable == "" {
		return nil
	}
	return map[string]string{variable: "{port}"}
}
