package laptop

import (
	"context"
	"net/http"
	"net/url"
	"os/exec"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestOriginSettingsApplyPerDirectory runs three application directories in one stack. The first and the last
// set EDGE_CORS_ALLOW_ORIGIN and EDGE_OWN_HOSTS, and each setting must affect only that directory's function.
func TestOriginSettingsApplyPerDirectory(t *testing.T) {
	harness.LimitedParallel(t)
	localCommand := localCommands(t)
	start := func(name string, env ...string) *Up {
		m := Machine{Command: func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
			cmd := localCommand(ctx, dir, argv...)
			cmd.Env = append(cmd.Env, env...)
			return cmd
		}}
		up := m.Up(t, writeApp(t, name, map[string]string{"index.html": name}))
		up.Get("/", name)
		return up
	}
	first := start("first", "EDGE_CORS_ALLOW_ORIGIN=*", "EDGE_OWN_HOSTS=first.example", "EDGE_STRICT_ORIGINS=false")
	start("plain")
	start("last", "EDGE_CORS_ALLOW_ORIGIN=http://page.example", "EDGE_OWN_HOSTS=last.example")
	address, err := url.Parse(first.URL)
	if err != nil {
		t.Fatal(err)
	}
	send := func(host, path string) (status int, allowOrigin string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:"+address.Port()+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = host
		r.Header.Set("Origin", "http://page.example")
		response, err := Client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		return response.StatusCode, response.Header.Get("Access-Control-Allow-Origin")
	}

	for name, want := range map[string]string{"first": "*", "plain": "", "last": "http://page.example"} {
		for range 10 { // repeated, because later requests on a connection take the proxy's fast path
			for host, path := range map[string]string{
				name + ".localhost": "/", "host.docker.internal": "/function/" + name + "/",
			} {
				if status, got := send(host, path); status != http.StatusOK || got != want {
					t.Fatalf("%s%s: got %d with Access-Control-Allow-Origin %q, want 200 with %q", host, path, status, got, want)
				}
			}
		}
		for _, host := range []string{"first.example", "last.example", "other.example"} {
			wantStatus := http.StatusForbidden
			if host == name+".example" {
				wantStatus = http.StatusOK
			}
			if status, _ := send(host, "/function/"+name+"/"); status != wantStatus {
				t.Errorf("%s/function/%s/: got %d, want %d", host, name, status, wantStatus)
			}
		}
	}
	if status, _ := send("nope.localhost", "/"); status != http.StatusNotFound {
		t.Errorf("nope.localhost: got %d, want 404", status)
	}
}
