package cli_test

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestSleepReportsTheOutcome(t *testing.T) {
	t.Parallel()
	// These are responses of /scale and /explain. "Decision" is the replica count that the scaler chose, and
	// "Awaited" lists what it waits for before stopping the replicas, here the publication of the routing
	// table.
	const (
		streamOpenResponse = `{"Decision":1,"Reason":"put to sleep by hand, but calls are in progress",` +
			`"ReasonCode":"SleepRequested","AwakeReason":"calls are in progress","Facts":{"InFlight":3,"Streams":1}}`
		drainingResponse = `{"Decision":0,"Awaited":["the table"]}`
		kedaResponse     = `{"Decision":0,"ReasonCode":"ScaledExternally","Reason":"KEDA scales it","ScaledBy":"KEDA"}`
		statusResponse   = `{"Name":"fib.shop"}`
		kedaListResponse = `{"Functions":[{"Name":"fib.shop","ReasonCode":"ScaledExternally","Reason":"KEDA scales it"},{}]}`
	)
	for name, c := range map[string]struct {
		command   string
		responses []string // the last one is repeated
		want      string
	}{
		"open stream": {"sleep fib",
			[]string{streamOpenResponse},
			"fib stays awake: calls are in progress (2 open calls, 1 open stream or WebSocket)\nIt goes"},
		"sleeps once the calls end": {"sleep fib", []string{
			streamOpenResponse, drainingResponse, `{"Decision":0}`,
		}, "fib goes to sleep\n"},
		"a new call cancels the scale-down": {"sleep fib",
			[]string{drainingResponse, streamOpenResponse}, "fib stays awake: calls are in progress"},
		"scaled externally": {"sleep fib", []string{
			`{"Decision":1,"Reason":"its replicas belong to KEDA"}`,
		}, "fib stays awake: its replicas belong to KEDA\n"},
		"async call scheduled for later": {"sleep fib", []string{
			`{"Decision":0,"Facts":{"NextTryInMs":5000}}`,
		}, "fib goes to sleep, and wakes in 5s"},
		"no scaler": {"sleep fib", []string{
			`{"Function":"fib","Wanted":1,"Replicas":[{"Name":"fib-0","State":"Ready"}]}`,
		}, "fib may stay awake"},
		"wake under KEDA": {"wake fib",
			[]string{"", statusResponse, kedaListResponse}, "fib stays at 0 replicas: KEDA scales it\n"},
		"scale under KEDA without a scaler": {"scale fib 2",
			[]string{`{"Replicas":[]}`, statusResponse, kedaListResponse}, "fib stays at 0 replicas: KEDA scales it\n"},
		"scale under KEDA": {"scale fib 2", []string{kedaResponse}, "fib stays at 0 replicas: KEDA scales it\n"},
		"wake under an HPA": {"wake fib",
			[]string{"", statusResponse, `{"Functions":[{"Name":"fib.shop","ReasonCode":"Asleep"}]}`}, "fib is waking up"},
		"scale from zero under an HPA": {"scale fib 3",
			[]string{`{"Decision":3,"ScaledBy":"an HPA"}`}, "fib has 3 replicas for now, but is scaled by an HPA\n"},
		"scale to zero": {"scale fib 0",
			[]string{streamOpenResponse}, "fib is scaled to 0 replicas for 1m\nfib stays awake for now: calls are in progress"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				var requests atomic.Int32
				address := cli.StartServer(t, func(w http.ResponseWriter, _ *http.Request) {
					_, _ = io.WriteString(w, c.responses[min(int(requests.Add(1)), len(c.responses))-1])
				})
				status, out, errOut := runCommand(t, address, strings.Fields(c.command)...)
				if status != 0 || !strings.HasPrefix(out, c.want) {
					t.Errorf("status %d, output %q %q; want %q", status, out, errOut, c.want)
				}
			})
		})
	}
}

func TestSleepOutlastsTheDelayOfANewLeader(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		stopsAt := time.Now().Add(5*time.Second + 500*time.Millisecond)
		address := cli.StartServer(t, func(w http.ResponseWriter, _ *http.Request) {
			if time.Now().Before(stopsAt) {
				_, _ = io.WriteString(w, `{"Decision":0,"Awaited":["the first 5s after a leader change"]}`)
				return
			}
			_, _ = io.WriteString(w, `{"Decision":0}`)
		})
		if status, out, errOut := runCommand(t, address, "sleep", "fib"); status != 0 || out != "fib goes to sleep\n" {
			t.Errorf("status %d, output %q %q", status, out, errOut)
		}
	})
}
