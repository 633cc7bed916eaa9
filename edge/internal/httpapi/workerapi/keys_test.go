package workerapi_test

import (
	"encoding/base64"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/workerapi"
	"github.com/slimfaas/slimfaas/edge/internal/worker"
)

// recordingHub keeps the identity of the last worker.
type recordingHub struct{ identity worker.Identity }

func (h *recordingHub) Accept(_ http.ResponseWriter, _ *http.Request, identity worker.Identity) {
	h.identity = identity
}

func mustLoadKeys(t *testing.T, content string) *apikey.Keys {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	keys, err := apikey.Open(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestWorkerReconnectsOnlyIfItsOwnKeyChanges(t *testing.T) {
	t.Parallel()
	const key = "the-key-of-this-worker"
	const ownLine, secondLine = "partner " + key + "\n", "partner a-second-key-of-the-holder\n"
	for name, request := range map[string]struct{ target, header string }{
		"query":  {"/ws?key=" + key, ""},
		"header": {"/ws", "SlimFaas-Api-Key: " + key},
		"bearer": {"/ws", "Authorization: Bearer " + key},
		"basic":  {"/ws", "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte("partner:"+key))},
	} {
		fx, hub := apitest.NewFixture(t), &recordingHub{}
		fx.API.CallerKeys = mustLoadKeys(t, ownLine+secondLine)
		apitest.DoRequest(workerapi.Register(fx.API, workerapi.Routes{Hub: hub}), apitest.ExternalPeer, "GET",
			request.target, "Connection: Upgrade", "Upgrade: websocket", request.header)
		if got := hub.identity.KeyOwner; got != "partner" {
			t.Fatalf("%s: KeyOwner = %q, want partner", name, got)
		}
		for file, want := range map[string]bool{
			ownLine + secondLine + "ci the-key-of-another-holder": false,
			ownLine:          false,
			secondLine:       true,
			"renamed " + key: true,
		} {
			fx.API.CallerKeys = mustLoadKeys(t, file)
			if got := hub.identity.PermissionsChanged(); got != want {
				t.Errorf("%s: PermissionsChanged() with the key file %q = %t, want %t", name, file, got, want)
			}
		}
	}
}
