package validate

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Source is where a file comes from. Compose files refer to variables, and to other files by relative paths.
type Source struct {
	Path     string // "-" or empty for standard input
	Environ  []string
	EnvFiles []string // as in Compose, they replace the .env beside the file
}

// resolveCompose replaces the services of a Compose file, and what they refer to, with those that Compose makes of it.
// If Compose cannot load the file, which may be only a part of a project, they are checked as they are written.
func (r *Report) resolveCompose(ctx context.Context, root *yaml.Node, source Source) {
	services := mappingValue(root, "services")
	variables, err := source.readVariables()
	if err != nil {
		r.addWarning(root.Line, "the file", "its .env is ignored: "+err.Error())
	}
	if project, err := source.loadProject(ctx, root, variables); err != nil {
		r.addWarning(root.Line, "the file", "it is checked as written, because Compose cannot load it: "+err.Error())
	} else {
		for section := range slices.Chunk(project.Content, 2) {
			key, loaded := section[0], section[1]
			written := mappingValue(root, key.Value)
			copyLines(loaded, written, root.Line)
			if written == nil {
				root.Content = append(root.Content, key, loaded)
			} else {
				*written = *loaded
			}
		}
	}
	r.interpolateLabels(services, variables)
}

// readVariables returns the environment, completed by the env files. After an error, it lacks the latter.
func (s Source) readVariables() (types.Mapping, error) {
	variables := types.NewMapping(s.Environ)
	files := s.EnvFiles
	path := filepath.Join(filepath.Dir(s.Path), ".env")
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && len(files) == 0 {
		files = []string{path}
	}
	fromFile, err := dotenv.GetEnvFromFile(variables, files)
	if err != nil {
		return variables, err
	}
	return variables.Merge(fromFile), nil
}

// loadProject applies extends and include. It leaves variables in place, because a file is often checked where the
// secrets and paths that it requires are not set.
func (s Source) loadProject(ctx context.Context, root *yaml.Node, variables types.Mapping) (_ *yaml.Node, err error) {
	defer func() { // without its schema validation, the loader trusts the types of values
		if cause := recover(); cause != nil {
			err = fmt.Errorf("a value has the wrong type: %v", cause)
		}
	}()
	spellOutScalars(root)
	content, err := yaml.Marshal(root)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(filepath.Dir(s.Path))
	if err != nil {
		return nil, err
	}
	model, err := loader.LoadModelWithContext(ctx, types.ConfigDetails{
		WorkingDir:  dir,
		Environment: variables.Clone(),
		ConfigFiles: []types.ConfigFile{{Filename: filepath.Join(dir, filepath.Base(s.Path)), Content: content}},
	}, func(o *loader.Options) {
		o.SetProjectName("validate", true)
		o.SkipInterpolation = true
		o.SkipValidation = true // the user's Compose may know newer keys
		o.SkipNormalization = true
		o.SkipDefaultValues = true
		o.ResolvePaths = false
	})
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(model, func(key string, _ any) bool {
		return !slices.Contains([]string{"services", "networks", "configs", "secrets"}, key)
	})
	return encodeNode(model)
}

// encodeNode is like yaml.Node.Encode, which goes through a text, and cannot read back some strings with line breaks.
func encodeNode(value any) (*yaml.Node, error) {
	n := &yaml.Node{}
	var children []any
	switch value := value.(type) {
	case string:
		return stringNode(value), nil
	case []any:
		n = &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"}
		children = value
	case map[string]any:
		n = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"}
		for _, key := range slices.Sorted(maps.Keys(value)) {
			children = append(children, key, value[key])
		}
	default:
		return n, n.Encode(value)
	}
	for _, child := range children {
		encoded, err := encodeNode(child)
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, encoded)
	}
	return n, nil
}

// spellOutScalars prepares n for encoding. An omitted value, as in `volumes: {db: }`, would become an empty string, and
// a text that begins with white space would become a block with the wrong indentation.
func spellOutScalars(n *yaml.Node) {
	if n.Tag == "!!null" {
		n.Value = "null"
	}
	if strings.Contains(n.Value, "\n") {
		n.Style = n.Style&yaml.TaggedStyle | yaml.DoubleQuotedStyle
	}
	for _, child := range n.Content {
		spellOutScalars(child)
	}
}

// copyLines gives n the lines and the order of keys that it has in the file. What is not written there gets the line
// of its parent. written may be nil.
func copyLines(n, written *yaml.Node, parentLine int) {
	n.Line = parentLine
	if written != nil {
		n.Line = written.Line
	}
	if n.Kind != yaml.MappingNode {
		for _, child := range n.Content {
			copyLines(child, nil, n.Line)
		}
		return
	}
	pairs := slices.Collect(slices.Chunk(n.Content, 2))
	writtenValues := indexMapping(written)
	for _, pair := range pairs {
		copyLines(pair[1], writtenValues[pair[0].Value], n.Line)
	}
	slices.SortStableFunc(pairs, func(a, b []*yaml.Node) int { return a[1].Line - b[1].Line })
	n.Content = slices.Concat(pairs...)
}

// interpolateLabels rewrites each service's labels as the mapping that its container would get. It drops those that it
// cannot know, with a warning.
func (r *Report) interpolateLabels(servicesNode *yaml.Node, variables types.Mapping) {
	for i := 0; i+1 < len(servicesNode.Content); i += 2 {
		service := servicesNode.Content[i+1]
		node := mappingValue(service, "labels")
		if node == nil {
			continue
		}
		labels := decodeStringMap(node)
		normalized := &yaml.Node{Kind: yaml.MappingNode, Line: node.Line}
		for _, key := range slices.Sorted(maps.Keys(labels)) {
			if value, err := interpolate(labels[key], variables); err == nil {
				normalized.Content = append(normalized.Content, stringNode(key), stringNode(value))
			} else if function.IsSlimFaasKey(key) {
				r.addWarning(node.Line, servicesNode.Content[i].Value, key+" is not checked: "+err.Error())
			}
		}
		service.Content = slices.Clone(service.Content) // other services may share it through an anchor
		service.Content[slices.Index(service.Content, node)] = normalized
	}
}

func stringNode(value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value}
}

// interpolate replaces the variables in text. Unlike in Compose, one with neither a value nor a default is an error.
func interpolate(text string, variables types.Mapping) (string, error) {
	used := template.ExtractVariables(map[string]any{"": text}, template.DefaultPattern)
	for _, name := range slices.Sorted(maps.Keys(used)) {
		isOptional := used[name].PresenceValue != "" ||
			strings.Contains(text, "${"+name+":-") || strings.Contains(text, "${"+name+"-")
		if _, isSet := variables[name]; !isSet && !isOptional {
			return "", fmt.Errorf("the variable %s has no value; set it in the environment or in .env", name)
		}
	}
	return template.Substitute(text, variables.Resolve)
}
