package detect

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// idleTimeoutSeconds is how long the application may go without requests before it is scaled to zero.
const idleTimeoutSeconds = "60"

// generateManifest renders the detected commands as a slimfaas.local.yaml, and returns it with a summary for the user.
// The web command becomes a function, the release command a job, and the other Procfile entries processes.
func (pr project) generateManifest(plan appPlan) (Application, error) {
	name := cmp.Or(pr.nameOverride, pr.defaultName())
	summary := Function{Name: name, Command: plan.webCommand.displayCommand(), DetectedFrom: plan.webCommand.detectedFrom}
	functions, processes, jobs := mappingNode(), mappingNode(), mappingNode()
	setField(functions, name, plan.webCommand.functionNode())
	usedNames := nameSet{}
	for _, entry := range plan.processes {
		node := mappingNode()
		setField(node, "command", listNode(shellArgv(entry.command)))
		setEnvironmentFields(node, nil, plan.envFile)
		// With "auto", SlimFaas picks a free port for the process.
		setField(node, "port", stringNode("auto"))
		// A line that exits with 0, such as one that seeds a database, is done.
		setField(node, "restartPolicy", stringNode(string(manifest.RestartOnFailure)))
		// A name that is too short for a manifest gets the suffix "-process".
		setField(processes, usedNames.addUnique(padShortName(toHostLabel(entry.name), "-process")), node)
	}
	if plan.releaseCommand != "" {
		node := mappingNode()
		setField(node, "command", stringNode(plan.releaseCommand)) // a job has no placeholders
		setEnvironmentFields(node, nil, plan.envFile)
		setField(node, "annotations", stringMapNode(map[string]string{job.AnnotationJob: "true"}))
		setField(jobs, "release", node)
	}
	root := mappingNode()
	root.HeadComment = "yaml-language-server: $schema=" + manifest.SchemaURL +
		"\nHow `slimfaas up` runs the application in this directory."
	setField(root, "name", stringNode(name))
	for _, part := range []struct {
		name string
		node *yaml.Node
	}{{"functions", functions}, {"processes", processes}, {"jobs", jobs}} {
		if len(part.node.Content) > 0 {
			setField(root, part.name, part.node)
		}
	}
	if invalidText := findInvalidText(root); invalidText != "" {
		return Application{}, fmt.Errorf(
			"%q cannot be written to a manifest: it contains invalid UTF-8 or a NUL byte", invalidText,
		)
	}
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(root), encoder.Close()); err != nil {
		return Application{}, fmt.Errorf("writing the manifest: %w", err)
	}
	return Application{Manifest: out.Bytes(), Functions: []Function{summary}, Warnings: plan.warnings}, nil
}

// functionNode returns the entry under `functions` of a manifest that runs the command.
func (c *startCommand) functionNode() *yaml.Node {
	node := mappingNode()
	command := c.argv
	if c.shellLine != "" {
		command = shellArgv(c.shellLine)
	}
	setField(node, "command", listNode(command))
	setEnvironmentFields(node, c.environment, c.envFile)
	setField(node, "annotations", stringMapNode(map[string]string{
		function.AnnotationFunction: "true", function.AnnotationIdleTimeout: idleTimeoutSeconds,
	}))
	return node
}

// writtenArgv returns the command as an argv, in which a shell line is unchanged.
func (c *startCommand) writtenArgv() []string {
	if c.shellLine != "" {
		return []string{"sh", "-c", c.shellLine}
	}
	return c.argv
}

// displayCommand returns the command as the user would type it in a shell.
func (c *startCommand) displayCommand() string {
	command := manifest.FormatCommand(c.writtenArgv())
	if c.shellLine != "" {
		return command
	}
	return strings.ReplaceAll(command, "{port}", "$PORT")
}

// placeholderPattern matches the placeholders in a manifest's command that SlimFaas replaces when it starts a
// replica: {port} with the replica's port, and {replica} with its index.
var placeholderPattern = lazyregexp.MustCompile(`\{(?:port|replica)\}`)

// shellArgv returns the argv that runs line in a shell.
//
// A {port} or {replica} in the line is ordinary shell text, but the manifest would expand it. To prevent
// that, the line is split in the middle of each such word, and the shell joins the pieces again.
func shellArgv(line string) []string {
	var pieces []string
	argRefs, pieceStart := "", 0
	for _, match := range placeholderPattern.FindAllStringIndex(line, -1) {
		pieces = append(pieces, line[pieceStart:match[0]+1])
		pieceStart = match[0] + 1
	}
	if len(pieces) == 0 {
		return []string{"sh", "-c", line}
	}
	pieces = append(pieces, line[pieceStart:])
	for i := range pieces {
		argRefs += fmt.Sprintf("${%d}", i+1)
	}
	// The second "sh" becomes $0, so that the pieces are $1, $2 and so on.
	return append([]string{"sh", "-c", `eval "` + argRefs + `"`, "sh"}, pieces...)
}

// setEnvironmentFields adds the fields `environment` and `environmentFile` to node, omitting an empty one.
func setEnvironmentFields(node *yaml.Node, variables map[string]string, envFile string) {
	if len(variables) > 0 {
		setField(node, "environment", stringMapNode(variables))
	}
	if envFile != "" {
		setField(node, "environmentFile", stringNode(envFile))
	}
}

func mappingNode() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode} }

// stringNode returns a YAML string in which `${` is escaped as `$${`, so that it is not read as a variable.
func stringNode(value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: strings.ReplaceAll(value, "${", "$${")}
}

func setField(node *yaml.Node, key string, value *yaml.Node) {
	node.Content = append(node.Content, stringNode(key), value)
}

func listNode(words []string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	for _, word := range words {
		n.Content = append(n.Content, stringNode(word))
	}
	return n
}

func stringMapNode(values map[string]string) *yaml.Node {
	n := mappingNode()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		setField(n, name, stringNode(values[name]))
	}
	return n
}

// findInvalidText returns the first string in the tree that is not UTF-8 or contains a NUL byte, or "" if
// there is none. Such a string cannot be written into a manifest as plain text.
func findInvalidText(n *yaml.Node) string {
	if !utf8.ValidString(n.Value) || strings.ContainsRune(n.Value, 0) {
		return n.Value
	}
	for _, inner := range n.Content {
		if invalidText := findInvalidText(inner); invalidText != "" {
			return invalidText
		}
	}
	return ""
}
