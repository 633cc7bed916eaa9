package dispatch

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestExternalMessageToPrivatePathIsRefused(t *testing.T) {
	spec, _ := function.Parse("f", map[string]string{
		"SlimFaas/DefaultVisibility": "Private", "SlimFaas/PathsStartWithVisibility": "Public:/admin/open,Private:/admin",
	})
	for path, isPrivate := range map[string]bool{
		"": false, "/new": false, "/admin/open": false,
		"/admin": true, "//ADMIN/3": true, "/%61dmin": true, "/admin/open/../3": true, "/new/..;/admin": true,
	} {
		for _, isExternal := range []bool{true, false} {
			payload, _ := proto.Marshal(&wire.StoredRequest{Path: path, Publisher: &wire.Publisher{External: isExternal}})
			want := isPrivate && isExternal
			if got := isForPrivatePath(fsm.Call{Origin: &fsm.Origin{}}, &spec, payload); got != want {
				t.Errorf("isForPrivatePath(%q, external %t) = %t, want %t", path, isExternal, got, want)
			}
		}
	}
}

func TestRefusalIsADeadLetterWhateverTheSettingsFor403(t *testing.T) {
	for _, setting := range []string{"HttpStatusSuccess", "HttpStatusRetries"} {
		spec, _ := function.Parse("f", map[string]string{
			"SlimFaas/Configuration": `{"DefaultAsync":{"` + setting + `":[403]}}`,
		})
		got := decideOutcome(0, retryPolicy{spec: &spec, attemptCount: 1}, resultPrivatePath)
		if got.Outcome != raftcmd.OutcomeDead {
			t.Errorf("with 403 in %s: Outcome = %v, want %v", setting, got.Outcome, raftcmd.OutcomeDead)
		}
		if got.Error != resultPrivatePath.reason {
			t.Errorf("with 403 in %s: Error = %q, want %q", setting, got.Error, resultPrivatePath.reason)
		}
	}
}
