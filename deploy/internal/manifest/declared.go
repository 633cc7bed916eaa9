package manifest

import (
	"strings"

	"go.yaml.in/yaml/v3"
)

// DeclaredParts returns the parts of a manifest with nothing but their names. It works for a manifest that is invalid
// in other ways, as in a new checkout that lacks its env file.
func DeclaredParts(text []byte) (parts Parts) {
	var sections map[string]map[string]yaml.Node
	_ = yaml.Unmarshal(text, &sections) // keys such as `name` hold no mapping, and are skipped
	for key, section := range sections {
		for name := range section {
			switch strings.ToLower(key) {
			case "functions":
				parts.Functions = append(parts.Functions, Function{Name: name})
			case "jobs":
				parts.Jobs = append(parts.Jobs, Job{Name: name})
			case "processes":
				parts.Processes = append(parts.Processes, Process{Name: name})
			}
		}
	}
	return parts
}
