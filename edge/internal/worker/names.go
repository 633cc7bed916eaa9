package worker

import (
	"fmt"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Names has, by the holder of a key, the names that the holder's workers may register. A star at the end of a name
// stands for any text.
type Names map[string][]string

// ParseNames reads items such as partner=billing and partner=reports-*.
func ParseNames(items []string) (Names, error) {
	names := Names{}
	for _, item := range items {
		holder, name, _ := strings.Cut(item, "=")
		holder, name = strings.TrimSpace(holder), strings.ToLower(strings.TrimSpace(name))
		example := name
		if start, star := strings.CutSuffix(name, "*"); star {
			example = start + "a"
		}
		if holder == "" || !function.ValidName(example) {
			return nil, fmt.Errorf("%q: expected holder=function, as in partner=billing or partner=reports-*", item)
		}
		names[holder] = append(names[holder], name)
	}
	return names, nil
}

// refusal says why the holder's workers may not register a name; empty: they may.
func (n Names) refusal(holder, name string) string {
	for _, given := range n[holder] {
		if start, star := strings.CutSuffix(given, "*"); given == name || star && strings.HasPrefix(name, start) {
			return ""
		}
	}
	has := "no name"
	if len(n[holder]) > 0 {
		has = "only " + strings.Join(n[holder], ", ")
	}
	return fmt.Sprintf("The key of %s may register %s. To allow '%s', add %s=%s to EDGE_WORKERS.",
		holder, has, name, holder, name)
}
