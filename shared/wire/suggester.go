package wire

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// Suggester formats the commands that messages suggest, so that they mean the same function, job or process in every
// directory. The zero value is right wherever no command translates names.
type Suggester struct {
	// Program is the name of the executable, with any flags that select the installation. It defaults to slimfaas.
	Program string
	// AmbiguousNames are the names that commands translate in some project's directory.
	AmbiguousNames []string
}

var componentNamePattern = regexp.MustCompile(`^((edge|queue|scaler)(-[0-9]+)?|slimfaas-queue-[0-9]+)$`)

// IsComponentName reports whether `logs` takes name to mean one of SlimFaas's own programs. In a local stack each
// process also has a number, as a queue node has on Kubernetes.
func IsComponentName(name string) bool { return componentNamePattern.MatchString(name) }

// Command returns a command in backquotes, such as `slimfaas calls rm api.slimfaas --all`.
func (s Suggester) Command(verb, name string, args ...string) string {
	line := s.Line(verb, name, args...)
	words := strings.Fields(line)
	if len(words) == 3 && words[0] == "edge" && words[1] == "logs" && IsComponentName(words[2]) {
		return "`docker logs CONTAINER` (on Kubernetes, `kubectl logs POD`)" // the edge's executable cannot read them
	}
	return "`" + line + "`"
}

// Line is like Command, without the backquotes. name may be empty.
func (s Suggester) Line(verb, name string, args ...string) string {
	words := []string{cmp.Or(s.Program, "slimfaas"), verb}
	if verb == "logs" && IsComponentName(name) {
		name = "function/" + name
	}
	if name != "" {
		words = append(words, s.Name(name))
	}
	return strings.Join(append(words, args...), " ")
}

// Name returns the spelling of NAME or KIND/NAME that works in every directory.
func (s Suggester) Name(name string) string {
	if slices.Contains(s.AmbiguousNames, name[strings.IndexByte(name, '/')+1:]) {
		return name + "." + LocalSharedNamespace
	}
	return name
}
