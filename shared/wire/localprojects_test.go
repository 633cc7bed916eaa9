package wire_test

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestQualifyCommands(t *testing.T) {
	for _, text := range []string{ // @ marks where the namespace belongs
		"api fails: `slimfaas logs api@` and `slimfaas dead-letters purge api@ --all`",
		"run: slimfaas resume api@.", "slimfaas explain job/api@", "slimfaas ls api@",
		"slimfaas logs api-2", "slimfaas logs api.slimfaas", "slimfaas up --name api", "slimfaas streams rm api",
	} {
		got := wire.QualifyCommands(strings.ReplaceAll(text, "@", ""), []string{"api"})
		if want := strings.ReplaceAll(text, "@", ".slimfaas"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
