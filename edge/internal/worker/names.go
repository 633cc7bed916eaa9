package worker

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// NameAllowlist maps the owner of an API key to the function names that workers with that key may register. A
// trailing * matches any suffix.
type NameAllowlist map[string][]string

// ParseNameAllowlist parses items such as partner=billing and partner=reports-*.
func ParseNameAllowlist(items []string) (NameAllowlist, error) {
	names := NameAllowlist{}
	for _, item := range items {
		keyOwner, name, _ := strings.Cut(item, "=")
		keyOwner, name = strings.TrimSpace(keyOwner), strings.ToLower(strings.TrimSpace(name))
		sampleName := name
		if prefix, isWildcard := strings.CutSuffix(name, "*"); isWildcard {
			sampleName = prefix + "a"
		}
		if keyOwner == "" || !function.ValidName(sampleName) {
			return nil, fmt.Errorf("%q: expected key-name=function, such as partner=billing or partner=reports-*", item)
		}
		names[keyOwner] = append(names[keyOwner], name)
	}
	return names, nil
}

// refusalReason returns why keyOwner's workers may not register name, as a message for them, or "" if they
// may.
func (n NameAllowlist) refusalReason(keyOwner, name string) string {
	for _, pattern := range n[keyOwner] {
		if prefix, isWildcard := strings.CutSuffix(pattern, "*"); pattern == name ||
			(isWildcard && strings.HasPrefix(name, prefix)) {
			return ""
		}
	}
	allowedText := "no name"
	if len(n[keyOwner]) > 0 {
		allowedText = "only " + strings.Join(n[keyOwner], ", ")
	}
	return fmt.Sprintf("The key of %s may register %s. To allow '%s', add %s=%s to EDGE_WORKERS.",
		keyOwner, allowedText, name, keyOwner, name)
}
