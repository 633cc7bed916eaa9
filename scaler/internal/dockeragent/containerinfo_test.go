package dockeragent

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/engine"
)

func TestCapitalsAreDroppedUnlessAnotherServiceHasThatName(t *testing.T) {
	t.Parallel()
	for other, want := range map[string]string{"Auth_App": "auth_app", "db": "auth_app", "auth_app": "Auth_App"} {
		d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode([]container.Summary{{Labels: containerOnNetwork("shop", other, "n").Config.Labels}})
		})
		info := newContainerInfo(containerOnNetwork("shop", "Auth_App", "n"), nil, nil)
		if err := d.inspector.keepApartFromNamesake(t.Context(), info); err != nil || info.functionName != want {
			t.Errorf("function name beside %s = %q, %v, want %q", other, info.functionName, err, want)
		}
	}
}

func TestPodmanIsRecognizedWithoutItsVersion(t *testing.T) {
	t.Parallel()
	d := newDriverWithFakeEngine(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Libpod-Api-Version", "4.3.1")
		if r.URL.Path != "/_ping" {
			t.Errorf("%s was requested", r.URL)
		}
	})
	if err := d.engine.DetectPodman(t.Context()); err != nil || !d.engine.IsPodman() {
		t.Errorf("not recognized: %v", err)
	}
}

func TestCloneGetsUlimitsInTheFormThatPodmanAccepts(t *testing.T) {
	t.Parallel()
	c := runningContainerFixture()
	c.HostConfig.Ulimits = []*container.Ulimit{{Name: "RLIMIT_NOFILE", Soft: 1, Hard: 2}}
	if got := engine.SpecFromContainer(c, "clone").Options.HostConfig.Ulimits[0].String(); got != "nofile=1:2" {
		t.Errorf("ulimit of the clone = %q, want nofile=1:2", got)
	}
}
