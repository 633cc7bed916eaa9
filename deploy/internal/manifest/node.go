package manifest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/util/spelling"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// These limits make reading fail early on an alias bomb or a file that is not a manifest.
const (
	maxFileBytes = 1 << 20
	maxNodes     = 100_000
	maxDepth     = 32
)

// nodeKind is the YAML type of a node.
type nodeKind int

const (
	scalar nodeKind = iota
	null
	list
	mapping
)

func (k nodeKind) String() string {
	return [...]string{"a single value", "nothing", "a list", "a mapping"}[k]
}

// node is one value of a manifest. YAML tags and aliases are resolved, and keys are spelled as in the schema.
type node struct {
	file     string
	line     int
	kind     nodeKind
	text     string  // the value of a scalar
	isPlain  bool    // the scalar has neither quotes nor a tag
	isSecret bool    // text came from a substituted variable, and must never be shown
	rawText  string  // text before variables were substituted; set only if isSecret is
	items    []*node // the elements of a list
	fields   []field // the keys of a mapping, in file order

	foldedSource string // the content of the file, if the scalar is a `>` block, whose lines YAML has joined
}

// field is one key of a mapping.
type field struct {
	key   string
	line  int
	value *node
}

// get returns the value of a key, or nil if the key is absent or n is nil.
func (n *node) get(key string) *node {
	if n == nil {
		return nil
	}
	for _, f := range n.fields {
		if f.key == key {
			return f.value
		}
	}
	return nil
}

// displayValue returns the value quoted for a message, or masked if it is secret.
func (n *node) displayValue() string {
	if n.isSecret {
		return "*** (from a variable)"
	}
	if len(n.text) > 80 {
		return fmt.Sprintf("%q…", truncate.Prefix(n.text, 80))
	}
	return fmt.Sprintf("%q", n.text)
}

// fileLoader turns one YAML file into a node tree.
type fileLoader struct {
	file      string
	content   string
	nodeCount int // nodes converted so far; limited by maxNodes
	problems  []Problem
}

func (l *fileLoader) addProblem(line int, keyPath, format string, args ...any) {
	l.problems = append(l.problems, Problem{File: l.file, Line: line, Key: keyPath, Text: fmt.Sprintf(format, args...)})
}

// loadFile parses a file. The node is nil if the file is empty or is not valid YAML.
func loadFile(path string) (*node, []Problem) {
	content, err := readFileWithLimit(path)
	if err != nil {
		return nil, []Problem{{File: path, Text: fmt.Sprintf("cannot be read: %v", err)}}
	}
	return parse(path, content)
}

// parse parses the content of a file. path is used only in problems.
func parse(path, content string) (*node, []Problem) {
	l := &fileLoader{
		file:    path,
		content: userinput.NormalizeFile(content),
	}
	decoder := yaml.NewDecoder(strings.NewReader(content))
	var document yaml.Node
	if err := decoder.Decode(&document); err != nil {
		if !errors.Is(err, io.EOF) {
			l.addSyntaxError(content, err)
		}
		return nil, l.problems
	}
	var secondDocument yaml.Node
	if err := decoder.Decode(&secondDocument); err == nil {
		l.addProblem(secondDocument.Line, "",
			"a second YAML document starts here: a manifest must be a single document; pass several files with -f")
	} else if !errors.Is(err, io.EOF) {
		l.addSyntaxError(content, err)
	}
	if len(document.Content) == 0 {
		return nil, l.problems
	}
	return l.convertNode(document.Content[0], root, "", 0), l.problems
}

// addSyntaxError records a YAML error. It names causes that the parser's message hides, such as a tab or a
// wrong encoding.
func (l *fileLoader) addSyntaxError(content string, err error) {
	if line, cause := userinput.DiagnoseYAML(content); cause != "" {
		l.addProblem(line, "", "%s", cause)
		return
	}
	l.addProblem(0, "", "is not valid YAML: %v", err)
}

// readFileWithLimit returns the content of a file, or an error if it is larger than maxFileBytes.
func readFileWithLimit(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		if pathError, ok := errors.AsType[*os.PathError](err); ok {
			return "", pathError.Err // the problem already names the path
		}
		return "", err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return "", fmt.Errorf("reading: %w", err)
	}
	if len(content) > maxFileBytes {
		return "", fmt.Errorf("larger than %d bytes", maxFileBytes)
	}
	return string(content), nil
}

// convertNode converts a YAML node, and checks its kind and keys against schema, the shape that this value
// must have. keyPath is the node's dotted path, for error messages. It returns nil if the node is unusable.
func (l *fileLoader) convertNode(yamlNode *yaml.Node, schema *shape, keyPath string, depth int) *node {
	l.nodeCount++
	if l.nodeCount > maxNodes || depth > maxDepth {
		if l.nodeCount == maxNodes+1 || depth > maxDepth {
			l.addProblem(yamlNode.Line, keyPath, "too large: at most %d values, nested at most %d levels deep",
				maxNodes, maxDepth)
		}
		return nil
	}
	for yamlNode.Kind == yaml.AliasNode {
		yamlNode = yamlNode.Alias
		depth++
		if depth > maxDepth {
			l.addProblem(yamlNode.Line, keyPath, "circular YAML alias")
			return nil
		}
	}
	n := &node{file: l.file, line: yamlNode.Line, text: yamlNode.Value, isPlain: yamlNode.Style == 0}
	switch yamlNode.Kind {
	case yaml.ScalarNode:
		n.kind = scalar
		if yamlNode.Style&yaml.FoldedStyle != 0 {
			n.foldedSource = l.content
		}
		if yamlNode.Tag == "!!null" {
			n.kind = null
			return n // `null` is allowed for any key; merge then removes the key
		}
	case yaml.SequenceNode:
		n.kind = list
	case yaml.MappingNode:
		n.kind = mapping
	default:
		l.addProblem(yamlNode.Line, keyPath, "unsupported YAML construct")
		return nil
	}
	if !schema.accepts(n.kind) {
		l.addProblem(yamlNode.Line, keyPath, "must be %v, found %v", schema.kind, n.kind)
		return nil
	}
	switch n.kind {
	case list:
		for i, item := range yamlNode.Content {
			if v := l.convertNode(item, schema.elementShape(""), fmt.Sprintf("%s[%d]", keyPath, i), depth+1); v != nil {
				n.items = append(n.items, v)
			}
		}
	case mapping:
		l.convertMapping(n, yamlNode, schema, keyPath, depth)
	}
	return n
}

// convertMapping adds the keys of yamlNode to n. Unknown and duplicate keys are reported and skipped.
func (l *fileLoader) convertMapping(n *node, yamlNode *yaml.Node, schema *shape, keyPath string, depth int) {
	lineByKey := map[string]int{}
	for i := 0; i+1 < len(yamlNode.Content); i += 2 {
		keyNode := yamlNode.Content[i]
		name, valueShape := keyNode.Value, schema.elementShape(keyNode.Value)
		// A schema with a valueShape accepts any key. One without has a fixed set of keys.
		if valueShape == nil {
			var known bool
			name, valueShape, known = schema.lookupField(keyNode.Value)
			if !known {
				l.addProblem(keyNode.Line, joinKeyPath(keyPath, keyNode.Value), "unknown key; valid keys: %s%s",
					strings.Join(schema.fieldNames(), ", "), schema.hintForUnknownKey(keyNode.Value))
				continue
			}
		}
		path := joinKeyPath(keyPath, name)
		if firstLine, duplicate := lineByKey[name]; duplicate {
			l.addProblem(keyNode.Line, path, "duplicate key, first defined on line %d", firstLine)
			continue
		}
		lineByKey[name] = keyNode.Line
		if v := l.convertNode(yamlNode.Content[i+1], valueShape, path, depth+1); v != nil {
			n.fields = append(n.fields, field{key: name, line: keyNode.Line, value: v})
		}
	}
}

func joinKeyPath(parentPath, name string) string {
	if parentPath == "" {
		return name
	}
	return parentPath + "." + name
}

// suggestNearest returns " (did you mean …?)" if a known key is within two edits of name, and "" otherwise.
func suggestNearest(name string, known []string) string {
	best, bestDistance := "", 3
	for _, k := range known {
		if d := spelling.Distance(strings.ToLower(name), strings.ToLower(k), bestDistance); d < bestDistance {
			best = k
			bestDistance = d
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf(" (did you mean %s?)", best)
}

// merge applies overlay, the tree of a later manifest file, to base, that of the earlier ones. Mappings are
// merged key by key, `null` removes a key, and any other value replaces the old one.
func merge(base, overlay *node) *node {
	switch {
	case overlay == nil:
		return base
	case overlay.kind == null:
		return nil
	case overlay.kind != mapping:
		return overlay
	}
	out := &node{file: overlay.file, line: overlay.line, kind: mapping}
	if base != nil && base.kind == mapping {
		out.file = base.file
		out.line = base.line
		out.fields = slices.Clone(base.fields)
	}
	for _, f := range overlay.fields {
		index := slices.IndexFunc(out.fields, func(existing field) bool { return existing.key == f.key })
		var baseValue *node
		if index >= 0 {
			baseValue = out.fields[index].value
		}
		value := merge(baseValue, f.value)
		switch {
		case value == nil && index >= 0:
			out.fields = slices.Delete(out.fields, index, index+1)
		case value == nil:
		case index >= 0:
			out.fields[index].value = value
		default:
			out.fields = append(out.fields, field{key: f.key, line: f.line, value: value})
		}
	}
	return out
}
