package storedrequest

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestStoredPathIsShortAndKeepsItsVisibility(t *testing.T) {
	long := strings.Repeat("x", 4000)
	for _, visibility := range []string{"Public", "Private"} {
		spec, _ := function.Parse("f", map[string]string{
			"SlimFaas/DefaultVisibility": visibility, "SlimFaas/PathsStartWithVisibility": "Private:/admin,Public:/hooks",
		})
		for _, path := range []string{
			"", "/x", "/admin", "/hooks/\xff", "/hooks/" + long, "/admin/" + long, "/hooks/" + long + "/../../admin",
			strings.Repeat("/", 200) + "admin", "/hooks/" + strings.Repeat("%C3%A9", 99),
			"/hooks/a" + strings.Repeat("%C3%A9", 99), "/hooks/ab" + strings.Repeat("%C3%A9", 99),
		} {
			call := &wire.Call{Attributes: []byte(EncodeAttributes(&spec, path))}
			stored, isPrivate := CalledPath(call)
			isPublic := !isPrivate && spec.PathVisibility(stored) == function.Public
			if isPublic != (spec.PathVisibility(path) == function.Public) || len(call.GetAttributes()) > 80 {
				t.Errorf("%s function: %.30q is stored as %q, private %v", visibility, path, stored, isPrivate)
			}
		}
	}
}

// Attributes prevent a rollback without a backup.
func TestFunctionWithoutPathRulesStoresNoAttributes(t *testing.T) {
	if got := EncodeAttributes(&function.Specification{}, "/admin"); got != "" {
		t.Errorf("EncodeAttributes() without path rules = %q, want none", got)
	}
}

// An older queue node stores no path.
func TestCallWithoutPathFollowsRuleForRoot(t *testing.T) {
	for _, rules := range []string{"Private:/", "Public:/hooks,Private:/", "Private:/*"} {
		spec, _ := function.Parse("f", map[string]string{"SlimFaas/PathsStartWithVisibility": rules})
		if path, _ := CalledPath(&wire.Call{}); spec.PathVisibility(path) == function.Public {
			t.Errorf("%s: the call is public", rules)
		}
	}
}
