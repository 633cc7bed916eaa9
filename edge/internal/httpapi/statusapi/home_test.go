package statusapi_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/statusapi"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestHomeListsFunctionsAndLinks(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	statusapi.RegisterHome(fx.API, &statusapi.Home{Version: "edge <1>"})
	fx.Functions.Apply(&wire.FunctionRecord{
		Name:     "mistaken",
		Version:  &wire.Version{Epoch: 1, Seq: 1},
		Problems: []string{"its <annotations>"},
	}, &function.Specification{})
	var home struct {
		Version   string
		Functions []struct {
			Name, State, Reason          string
			NumberReady, NumberRequested int
		}
		Links []struct{ Path string }
	}
	w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/", "Accept: */*")
	if err := json.Unmarshal(w.Body.Bytes(), &home); err != nil || w.Code != 200 {
		t.Fatal(w.Code, err)
	}
	states := map[string]string{}
	for _, f := range home.Functions {
		states[f.Name] = f.State
	}
	if home.Version != "edge <1>" {
		t.Errorf("GET /: Version = %q, want edge <1>", home.Version)
	}
	if len(home.Links) == 0 {
		t.Errorf("GET / = %s, want links", w.Body)
	}
	for name, want := range map[string]string{"fibonacci": "Ready", "secret": "Asleep", "mistaken": "Broken"} {
		if states[name] != want {
			t.Errorf("GET /: state of %s = %q, want %q", name, states[name], want)
		}
	}
	w = apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/", "Accept: text/html")
	page := w.Body.String()
	if got := w.Header().Get("Content-Type"); !strings.HasPrefix(got, "text/html") {
		t.Errorf("GET / for a browser: Content-Type = %q, want text/html", got)
	}
	if !strings.Contains(page, "<td>fibonacci<td>Ready<td>1 of 2") {
		t.Errorf("GET / for a browser = %s, want fibonacci ready with 1 of 2 replicas", page)
	}
	if !strings.Contains(page, "its &lt;annotations&gt;") || strings.Contains(page, "<annotations>") {
		t.Errorf("GET / for a browser = %s, want <annotations> escaped", page)
	}
	for _, accept := range []string{"*/*", "text/html"} {
		w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", "/", "Accept: "+accept)
		if text := w.Body.String(); w.Code != 200 || !strings.Contains(text, "fibonacci") ||
			strings.Contains(text, "annotations&gt;") || strings.Contains(text, "Broken") ||
			strings.Contains(text, "edge &lt;") || strings.Contains(text, "Version") {
			t.Errorf("an external caller sees scaling reasons or the version: %s", text)
		}
	}
	for _, l := range home.Links {
		if w := apitest.DoRequest(fx.API.PublicHandler(), apitest.ExternalPeer, "GET", l.Path); l.Path != "/metrics" &&
			w.Code != 200 {
			t.Errorf("the link %s leads to %d", l.Path, w.Code)
		}
	}
}

// An external caller sees only a private function's name and whether it is awake. Internal callers and
// operators see everything.
func TestPrivateReplicaCountsAreHiddenFromExternalCallers(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	statusapi.RegisterHome(fx.API, &statusapi.Home{Version: "edge"})
	private, err := function.Parse("vault", map[string]string{"SlimFaas/DefaultVisibility": "Private"})
	if err != nil {
		t.Fatal(err)
	}
	record := &wire.FunctionRecord{
		Name:            "vault",
		Namespace:       "default",
		Version:         &wire.Version{Epoch: 1, Seq: 1},
		DesiredReplicas: 7,
		Reason:          "41 calls under way",
		Problems:        []string{"x: not a number"},
	}
	for _, name := range []string{"v1", "v2", "v3"} {
		record.Replicas = append(record.Replicas, &wire.Replica{
			Name:  name,
			Host:  "10.0.3.1",
			Ports: []uint32{1},
			State: wire.ReplicaState_REPLICA_STATE_READY,
		})
	}
	fx.Functions.Apply(record, &private)
	for peer, want := range map[string]struct {
		status, home string
	}{
		apitest.ExternalPeer: {
			`{"NumberReady":1,"NumberRequested":1,"PodType":"Deployment","Visibility":"Private","Name":"vault"}`,
			`"Name":"vault","State":"Ready","Reason":""}`,
		},
		apitest.InternalPeer: {
			`{"NumberReady":3,"NumberRequested":7,"PodType":"Deployment","Visibility":"Private","Name":"vault"}`,
			`"Name":"vault","State":"Broken","Reason":"x: not a number","ReasonCode":"Invalid"}`,
		},
	} {
		for path, part := range map[string]string{
			"/status-function/vault": want.status, "/status-functions": want.status, "/": want.home,
		} {
			if w := apitest.DoRequest(fx.API.PublicHandler(), peer, "GET", path); !strings.Contains(w.Body.String(), part) {
				t.Errorf("%s reads at %s: %s\nwant in it: %s", peer, path, w.Body, part)
			}
		}
		if w := apitest.DoRequest(fx.API.PublicHandler(), peer, "GET", "/",
			"Accept: text/html"); strings.Contains(w.Body.String(),
			"x: not a number") != (peer == apitest.InternalPeer) {
			t.Errorf("%s reads on the page: %s", peer, w.Body)
		}
	}
}
