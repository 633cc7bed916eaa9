package synccall_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// askApp calls the function "app", and returns the response's status and header.
func askApp(t *testing.T, e *edgetest.Edge, method string, header http.Header) (int, http.Header) {
	t.Helper()
	request, _ := http.NewRequestWithContext(t.Context(), method, "http://"+e.Addr+"/function/app/verify", nil)
	request.Header = header
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatalf("%s with %v: %v", method, header, err)
	}
	defer response.Body.Close()
	return response.StatusCode, response.Header
}

func TestForwardAuthGetsNoSuccessInPlaceOfSleepingFunction(t *testing.T) {
	t.Parallel()
	async := http.Header{"Prefer": {"respond-async, wait=0"}}
	eventSource := http.Header{"Accept": {"text/event-stream"}, "Cache-Control": {"no-cache"}}
	for name, c := range map[string]struct {
		noWakePaths string
		method      string
		header      http.Header
		wantDirect  int // without X-Forwarded-Method
	}{
		"async POST":   {"/other", http.MethodPost, async, http.StatusAccepted},
		"async DELETE": {"/other", http.MethodDelete, async, http.StatusAccepted},
		"async GET":    {"/other", http.MethodGet, async, http.StatusServiceUnavailable},
		"async HEAD":   {"/other", http.MethodHead, async, http.StatusServiceUnavailable},
		"monitor":      {"/other", http.MethodGet, http.Header{"User-Agent": {"UptimeRobot"}}, http.StatusOK},
		"no-wake path": {"/verify=200", http.MethodGet, http.Header{}, http.StatusOK},
		"EventSource":  {"/verify=503", http.MethodGet, eventSource, http.StatusOK},
	} {
		spec, problems := function.Parse("app", map[string]string{
			"SlimFaas/NoWakeUserAgents": "UptimeRobot=200", "SlimFaas/NoWakePaths": c.noWakePaths,
		})
		if len(problems) > 0 {
			t.Fatalf("%s: problems of the annotations = %v, want none", name, problems)
		}
		for _, useFastPath := range []bool{false, true} {
			e, _ := startSleepingApp(t, useFastPath, &spec)
			if got, _ := askApp(t, e, c.method, c.header); got != c.wantDirect {
				t.Errorf("%s, fast path %t: status = %d, want %d", name, useFastPath, got, c.wantDirect)
			}
			header := c.header.Clone()
			header.Set("X-Forwarded-Method", http.MethodPost)
			if got, _ := askApp(t, e, c.method, header); got != http.StatusServiceUnavailable {
				t.Errorf("%s, fast path %t: status with X-Forwarded-Method = %d, want 503", name, useFastPath, got)
			}
		}
	}
}

func TestGETWaitsDespiteRespondAsync(t *testing.T) {
	t.Parallel()
	e, wake := startSleepingApp(t, true, &function.Specification{})
	result := make(chan string, 1)
	go func() { result <- getApp(e, http.Header{"Prefer": {"respond-async"}}) }()
	f, _ := e.Functions.Get("app")
	testkit.Eventually(t, time.Minute, "the request waits or has ended", func() bool {
		return f.Load().Pending() == 1 || len(result) == 1
	})
	wake()
	if got, want := <-result, "200 respond-async"; got != want {
		t.Errorf("status and the Prefer header that the function got = %q, want %q", got, want)
	}
}

// SWAG sets the headers of forward auth on every request.
func TestMonitorGetsSuccessIfForwardAuthHeadersDescribeItsOwnRequest(t *testing.T) {
	t.Parallel()
	const own, other = "app.example.com", "wiki.example.com"
	for name, c := range map[string]struct {
		appHosts, otherHosts string
		path                 string
		uri, forwardedHost   string
		want                 int
	}{
		"a monitor":                     {own, other, "/verify?a=1", "/verify?a=1", own + ":443", http.StatusOK},
		"a path of an unshared host":    {own + "/verify", other, "/verify", "/verify", own, http.StatusOK},
		"a check of another path":       {own, other, "/verify", "/admin", own, http.StatusServiceUnavailable},
		"a check for another host":      {own, other, "/verify", "/verify", other, http.StatusServiceUnavailable},
		"a check under a shared host":   {own + "/verify", own, "/verify", "/verify", own, http.StatusServiceUnavailable},
		"a check under the site's host": {"*.example.com", own + "/wiki", "/verify", "/verify", own, http.StatusServiceUnavailable},
	} {
		for _, useFastPath := range []bool{false, true} {
			spec, _ := function.Parse("app", map[string]string{
				"SlimFaas/NoWakeUserAgents": "UptimeRobot=200", "SlimFaas/Host": c.appHosts,
			})
			e, _ := startSleepingApp(t, useFastPath, &spec)
			otherSpec, _ := function.Parse("wiki", map[string]string{"SlimFaas/Host": c.otherHosts})
			e.Functions.Apply(&wire.FunctionRecord{Name: "wiki", Version: &wire.Version{Epoch: 1, Seq: 3}}, &otherSpec)
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+e.Addr+c.path, nil)
			request.Host = own
			request.Close = true
			request.Header = http.Header{
				"User-Agent":         {"UptimeRobot"},
				"X-Forwarded-Method": {http.MethodGet},
				"X-Forwarded-Uri":    {c.uri},
				"X-Forwarded-Host":   {c.forwardedHost},
			}
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if response.StatusCode != c.want {
				t.Errorf("%s, fast path %t: status = %d, want %d", name, useFastPath, response.StatusCode, c.want)
			}
		}
	}
}
