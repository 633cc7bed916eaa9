package dockeragent

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
)

// Podman 4.6 and later send the same events for a stop as for a crash.
func TestPodmanSaysWhoStoppedContainer(t *testing.T) {
	t.Parallel()
	const stopped = `{"State": {"StoppedByUser": true}}`
	for name, c := range map[string]struct {
		response, events        string
		isOwnStop, wantUserStop bool
	}{
		"podman stop":                   {stopped, "cleanup", false, true},
		"the agent's own stop":          {stopped, "cleanup", true, false},
		"a crash":                       {`{"State": {}}`, "cleanup", false, false},
		"an older Podman":               {`{"State": {}}`, "cleanup cleanup", false, true},
		"a crash behind a socket proxy": {"", "cleanup", false, false},
		"a stop behind a socket proxy":  {"", "stop cleanup", false, true},
	} {
		shop := runningContainerFixture()
		shop.HostConfig.RestartPolicy.Name = container.RestartPolicyUnlessStopped
		exited := *shop
		exited.State = &container.State{
			Status:     container.StateExited,
			StartedAt:  shop.State.StartedAt,
			FinishedAt: time.Now().Format(time.RFC3339Nano),
		}
		d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/_ping":
				w.Header().Set("Libpod-Api-Version", "4.3.1")
			case !strings.Contains(r.URL.Path, "/libpod/containers/shop/json"):
				json.NewEncoder(w).Encode(exited)
			case c.response == "":
				http.Error(w, "forbidden", http.StatusForbidden)
			default:
				fmt.Fprint(w, c.response)
			}
		})
		if err := d.engine.DetectPodman(t.Context()); err != nil {
			t.Fatal(err)
		}
		d.updateContainer("shop", newContainerInfo(shop, nil, nil), true)
		planner := &d.inventory.workloadByContainer["shop"].planner
		if c.isOwnStop {
			planner.Scale(time.Now(), 0, nil)
		}
		planner.RecordDieEvent("shop", time.Now())
		d.refreshContainer(t.Context(), "shop", false, nil)
		eventFixture{d, shop}.sendEvents("shop", 0, c.events)
		if got := planner.StoppedByUser(); got != c.wantUserStop {
			t.Errorf("%s: StoppedByUser() = %v", name, got)
		}
	}
}
