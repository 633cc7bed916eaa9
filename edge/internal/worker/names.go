package worker

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Names maps the holder of an API key to the function names that its workers may register. A trailing *
// matches any suffix.
type Names map[string][]string

// ParseNames parses items such as partner=billing and partner=reports-*.
func ParseNames(items []string) (Names, error) {
	names := Names{}
	for _, item := range items {
		holder, name, _ := strings.Cut(item, "=")
		holder, name = strings.TrimSpace(holder), strings.ToLower(strings.TrimSpace(name))
		example := name
		if prefix, wildcard := strings.CutSuffix(name, "*"); wildcard {
			example = prefix + "a"
		}
		if holder == "" || !function.ValidName(example) {
			return nil, fmt.Errorf("%q: expected holder=function, as in partner=billing or partner=reports-*", item)
		}
		names[holder] = append(names[holder], name)
	}
	return names, nil
}

// checkAllowed returns "" if the holder's workers may register name, and otherwise the refusal to send them.
func (n Names) checkAllowed(holder, name string) string {
	for _, pattern := range n[holder] {
		if prefix, wildcard := strings.CutSuffix(pattern, "*"); pattern == name ||
			wildcard && strings.HasPrefix(name, prefix) {
			return ""
		}
	}
	allowed := "no name"
	if len(n[holder]) > 0 {
		allowed = "only " + strings.Join(n[holder], ", ")
	}
	return fmt.Sprintf("The key of %s may register %s. To allow '%s', add %s=%s to EDGE_WORKERS.",
		holder, allowed, name, holder, name)
}
