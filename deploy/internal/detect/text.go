package detect

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// idle is how many seconds without a call send the application to sleep.
const idle = "60"

// application writes a plan down.
func (f folder) application(p plan) (Application, error) {
	name := cmp.Or(f.called, f.name())
	found := Found{Name: name, Command: p.web.shown(), Because: p.web.because}
	functions, processes, jobs := mapping(), mapping(), mapping()
	set(functions, name, p.web.node())
	taken := names{}
	for _, l := range p.processes {
		node := mapping()
		set(node, "command", list(shell(l.command)))
		environment(node, nil, p.envFile)
		set(node, "port", text("auto"))
		set(processes, taken.free(long(label(l.name), "-process")), node)
	}
	if p.release != "" {
		node := mapping()
		set(node, "command", list(shell(p.release)))
		environment(node, nil, p.envFile)
		set(node, "annotations", pairs(map[string]string{job.AnnotationJob: "true"}))
		set(jobs, "release", node)
	}
	root := mapping()
	root.HeadComment = "How `slimfaas up` runs the application in this folder."
	set(root, "name", text(name))
	for _, part := range []struct {
		name string
		node *yaml.Node
	}{{"functions", functions}, {"processes", processes}, {"jobs", jobs}} {
		if len(part.node.Content) > 0 {
			set(root, part.name, part.node)
		}
	}
	if bad := unwritable(root); bad != "" {
		return Application{}, fmt.Errorf(
			"%q cannot be written into a manifest: it has letters that are not UTF-8, or a NUL byte", bad,
		)
	}
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(root), encoder.Close()); err != nil {
		return Application{}, fmt.Errorf("writing the manifest: %w", err)
	}
	return Application{Manifest: out.Bytes(), Found: []Found{found}}, nil
}

func (w *way) node() *yaml.Node {
	node := mapping()
	command := w.command
	if w.shell != "" {
		command = shell(w.shell)
	}
	set(node, "command", list(command))
	environment(node, w.environment, w.envFile)
	set(node, "annotations", pairs(map[string]string{
		function.AnnotationFunction: "true", "SlimFaas/TimeoutSecondBeforeSetReplicasMin": idle,
	}))
	return node
}

// shown is the command as a person would type it.
func (w *way) shown() string {
	if w.shell != "" {
		return w.shell
	}
	words := make([]string, len(w.command))
	for i, word := range w.command {
		words[i] = strings.ReplaceAll(word, "{port}", "$PORT")
		if word == "" || strings.ContainsAny(word, " \t\n\"'`\\$&|;<>()*?#~!") {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// template finds what stands for a number in the command of a manifest.
var template = regexp.MustCompile(`\{(?:port|replica)\}`)

// shell is the command that has a shell run a line. A line may mean something else by {port} than a manifest does, so
// the shell gets it in two pieces and puts them together.
func shell(line string) []string {
	var pieces []string
	together, from := "", 0
	for _, at := range template.FindAllStringIndex(line, -1) {
		pieces = append(pieces, line[from:at[0]+1])
		from = at[0] + 1
	}
	if len(pieces) == 0 {
		return []string{"sh", "-c", line}
	}
	pieces = append(pieces, line[from:])
	for i := range pieces {
		together += fmt.Sprintf("${%d}", i+1)
	}
	return append([]string{"sh", "-c", `eval "` + together + `"`, "sh"}, pieces...)
}

func environment(node *yaml.Node, values map[string]string, file string) {
	if len(values) > 0 {
		set(node, "environment", pairs(values))
	}
	if file != "" {
		set(node, "environmentFile", text(file))
	}
}

func mapping() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode} }

// text is a value that no reader takes for a variable: `${` is written `$${`.
func text(value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: strings.ReplaceAll(value, "${", "$${")}
}

func set(node *yaml.Node, key string, value *yaml.Node) {
	node.Content = append(node.Content, text(key), value)
}

func list(words []string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	for _, word := range words {
		n.Content = append(n.Content, text(word))
	}
	return n
}

func pairs(values map[string]string) *yaml.Node {
	n := mapping()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		set(n, name, text(values[name]))
	}
	return n
}

// unwritable finds a text that YAML would write as bytes.
func unwritable(n *yaml.Node) string {
	if !utf8.ValidString(n.Value) || strings.ContainsRune(n.Value, 0) {
		return n.Value
	}
	for _, inner := range n.Content {
		if bad := unwritable(inner); bad != "" {
			return bad
		}
	}
	return ""
}
