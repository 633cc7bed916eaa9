package detect

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// procfileEntry is one "name: command" line of a Procfile.
type procfileEntry struct{ name, command string }

// defaultProcfiles are the files that are read if the user names none, in order of preference.
var defaultProcfiles = []string{"Procfile", "Procfile.dev"}

var (
	procfileLinePattern = lazyregexp.MustCompile(`^([A-Za-z0-9_-]+):\s*(.+)$`)
	// optionLinePattern matches a line of options, but not a ruler such as `---`.
	optionLinePattern = lazyregexp.MustCompile(`^--?[A-Za-z0-9]`)
	// continuedLinePattern matches a line that ends in a backslash, which is not itself escaped.
	continuedLinePattern = lazyregexp.MustCompile(`(?:^|[^\\])(?:\\\\)*\\$`)
)

// readProcfile reads the named Procfile, or the default one if name is empty. It is the whole list of what runs, so
// plan.webCommand is nil only if there is no file, or if it has nothing but `release`.
func (pr project) readProcfile(name string) (plan appPlan, err error) {
	if name == "" {
		found := slices.DeleteFunc(slices.Clone(defaultProcfiles), func(name string) bool { return !pr.hasFile(name) })
		if len(found) == 0 {
			return plan, nil
		}
		name = found[0]
		for _, other := range found[1:] {
			plan.warnings = append(plan.warnings, manifest.Problem{
				File: other,
				Text: "is not used, because there is a " + name + "; to run it instead, use `slimfaas up -f " + other + "`",
			})
		}
	} else if !pr.hasFile(name) {
		return plan, fmt.Errorf("%s is missing or not a regular file", filepath.Join(pr.dir, name))
	}
	refusals := pr.addProcfileLines(&plan, name)
	// An ignored line may be meant as `web`.
	hasIgnoredLine := slices.ContainsFunc(plan.warnings, func(p manifest.Problem) bool { return p.Line > 0 })
	if plan.webCommand == nil && (len(plan.processes) > 0 || hasIgnoredLine) {
		refusals = append(refusals, manifest.Problem{
			File: name,
			Text: pr.describeMissingWeb(plan.processes),
		})
	}
	if len(refusals) > 0 {
		return plan, manifest.InvalidError(append(plan.warnings, refusals...))
	}
	return plan, nil
}

// addProcfileLines reads a Procfile as foreman and honcho do: commands run in a shell, and lines that are not
// "name: command" are ignored, with a warning. `web` becomes the function, `release` a job, and every other entry a
// process. Each command first activates the project's Python virtual environment, if it has one. The result lists the
// entries that would not run as they are written.
func (pr project) addProcfileLines(plan *appPlan, file string) (refusals []manifest.Problem) {
	plan.envFile = ".env" // even if it is missing: it may be created while the application runs
	lines := strings.Split(pr.readFile(file), "\n")
	for i := 0; i < len(lines); i++ {
		lineNumber := i + 1
		problem := func(text string) manifest.Problem { return manifest.Problem{File: file, Line: lineNumber, Text: text} }
		text := strings.TrimSpace(lines[i])
		match := procfileLinePattern.FindStringSubmatch(text)
		if match == nil {
			if text != "" && !strings.HasPrefix(text, "#") {
				plan.warnings = append(plan.warnings, problem(describeInvalidLine(text)))
			}
			continue
		}
		name, command := match[1], match[2]
		if joined, count := joinContinuation(text, lines[i+1:]); count > 0 {
			refusals = append(refusals, problem("a command cannot continue on the next line: "+
				"write `"+manifest.MaskSecrets(joined)+"` on one line"))
			i += count
		} else if refusal := pr.checkCommand(&startCommand{shellLine: command}); refusal != "" {
			refusals = append(refusals, problem(refusal))
		}
		if (name == "web" && plan.webCommand != nil) || (name == "release" && plan.releaseCommand != "") {
			plan.warnings = append(plan.warnings, problem("this line replaces an earlier `"+name+"` line"))
		}
		switch name {
		case "web":
			plan.webCommand = &startCommand{shellLine: pr.withVirtualenv(command), detectedFrom: file, envFile: plan.envFile}
		case "release":
			plan.releaseCommand = pr.jobCommand(command)
		default:
			plan.processes = append(plan.processes, procfileEntry{name, pr.withVirtualenv(command)})
		}
	}
	return refusals
}

// joinContinuation joins an entry with those of the following lines that are meant to continue it, because they begin
// with an option or follow a backslash. count is the number of lines that it has consumed.
func joinContinuation(entry string, following []string) (joined string, count int) {
	joined = entry
	for i, text := range following {
		text = strings.TrimSpace(text)
		if text == "" || strings.HasPrefix(text, "#") {
			continue
		}
		if continuedLinePattern.MatchString(joined) {
			joined = strings.TrimSpace(strings.TrimSuffix(joined, `\`))
		} else if !optionLinePattern.MatchString(text) {
			break
		}
		joined, count = joined+" "+text, i+1
	}
	return joined, count
}

// jobCommand is withVirtualenv for a job. The activation makes it a script, which must place a run's arguments itself.
func (pr project) jobCommand(command string) string {
	if pr.withVirtualenv(command) == command {
		return command
	}
	command, _ = manifest.ScriptWithArgs(command, manifest.NewVariables(pr.environ))
	return pr.withVirtualenv(command)
}

// describeMissingWeb tells the user how to add the `web` line to a Procfile that has only these processes.
func (pr project) describeMissingWeb(processes []procfileEntry) string {
	var names []string
	for _, p := range processes {
		names = append(names, p.name)
	}
	addition := "web: COMMAND"
	if server, err := pr.detectServer(); err == nil && server != nil && len(server.environment) == 0 {
		addition = "web: " + server.displayCommand()
	}
	advice := "name your server's line `web`, because that line gets the calls. "
	if len(names) > 0 {
		advice += "This file has only " + joinTruncated(names) + ". "
	}
	return advice + "If no line starts the server, add `" + addition + "`"
}

// intendedNamePattern matches what looks like the name of an entry, even if it is invalid.
var intendedNamePattern = lazyregexp.MustCompile(`^[\pL\d._ -]{1,63}:`)

// describeInvalidLine quotes at most the line's name, because a command may contain a secret.
func describeInvalidLine(text string) string {
	subject := "this line"
	if name := intendedNamePattern.FindString(text); name != "" {
		subject = "the line `" + name + "`"
	}
	return subject + " is ignored: write `NAME: COMMAND`, with only a-z, A-Z, 0-9, - and _ before the colon"
}
