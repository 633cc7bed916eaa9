package validate

import (
	"fmt"

	"go.yaml.in/yaml/v3"
)

// maxAliasedNodes limits how much aliases may add to a document, which could otherwise grow exponentially.
const maxAliasedNodes = 1 << 20

// anchorResolver replaces the aliases and merge keys (<<) of a file with what they stand for. Unlike decoding, this
// keeps the line numbers.
type anchorResolver struct {
	sizes        map[*yaml.Node]int // of the anchors that are resolved
	aliasedNodes int
}

// resolve rewrites n, and returns its number of nodes.
func (r *anchorResolver) resolve(n *yaml.Node) (size int, err error) {
	if n.Kind == yaml.AliasNode {
		size = r.sizes[n.Alias]
		r.aliasedNodes += size
		if size == 0 || r.aliasedNodes > maxAliasedNodes {
			return 0, fmt.Errorf("line %d: the alias *%s contains itself or is too large", n.Line, n.Value)
		}
		*n = *n.Alias
		return size, nil
	}
	size = 1
	for _, child := range n.Content {
		childSize, err := r.resolve(child)
		if err != nil {
			return 0, err
		}
		size += childSize
	}
	if n.Anchor != "" {
		r.sizes[n] = size
	}
	if n.Kind == yaml.MappingNode {
		err = applyMergeKeys(n)
	}
	return size, err
}

// applyMergeKeys adds the merged keys to a mapping. Its own keys take precedence, and then those merged first.
func applyMergeKeys(mapping *yaml.Node) error {
	var content, sources []*yaml.Node
	isSet := map[string]bool{}
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		switch key, value := mapping.Content[i], mapping.Content[i+1]; {
		case key.Tag != "!!merge":
			content = append(content, key, value)
			isSet[key.Value] = true
		case value.Kind == yaml.SequenceNode:
			sources = append(sources, value.Content...)
		default:
			sources = append(sources, value)
		}
	}
	for _, source := range sources {
		if source.Kind != yaml.MappingNode {
			return fmt.Errorf("line %d: << merges only mappings; write the entries as key: value", source.Line)
		}
		for i := 0; i+1 < len(source.Content); i += 2 {
			if key := source.Content[i]; !isSet[key.Value] {
				content = append(content, key, source.Content[i+1])
				isSet[key.Value] = true
			}
		}
	}
	mapping.Content = content
	return nil
}
