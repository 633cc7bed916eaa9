package dockeragent

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
)

func TestRunWithoutRetriesIsLeftToTheAgentsSuccessor(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		otherContainer, restartPolicy string
		wantRemoved                   bool
	}{
		"SlimFaas is replaced":        {"0123456789ab_shop-slimfaas-1", "no", false},
		"the run may be retried":      {"0123456789ab_shop-slimfaas-1", "on-failure", true},
		"another service is replaced": {"ba9876543210_shop-web-1", "no", true},
		"nothing is replaced":         {"shop-web-1", "no", true},
	} {
		var isRemoved atomic.Bool
		d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
			switch filters := r.URL.Query().Get("filters"); {
			case r.Method == http.MethodDelete:
				isRemoved.Store(true)
			case strings.Contains(filters, label.RunID):
				fmt.Fprint(w, `[{"Id": "run", "Names": ["/run"], "State": "running"}]`)
			case strings.Contains(filters, compose.LabelProject):
				fmt.Fprintf(w, `[{"Id": "other", "Names": ["/%s"], "State": "created"}]`, c.otherContainer)
			case strings.HasSuffix(r.URL.Path, "/run/json"):
				fmt.Fprintf(w, `{"Id": "run", "State": {}, "Config": {}, "NetworkSettings": {},
					"HostConfig": {"RestartPolicy": {"Name": %q, "MaximumRetryCount": 1}}}`, c.restartPolicy)
			default:
				fmt.Fprint(w, "[]")
			}
		})
		d.own.discovered.containerID = strings.Repeat("0123456789abcdef", 4)
		if err := d.cleaner.cleanUpOnExit(0); err != nil {
			t.Fatal(err)
		}
		if got := isRemoved.Load(); got != c.wantRemoved {
			t.Errorf("%s: run removed = %t, want %t", name, got, c.wantRemoved)
		}
	}
}
