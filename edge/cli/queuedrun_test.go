package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestOnlyARunThatStaysQueuedIsReported(t *testing.T) {
	for _, c := range []struct {
		state    string
		duration time.Duration
		want     string
	}{
		{"Queued", time.Minute, "The run has not started yet: it is waiting for the function db; see `slimfaas explain db`.\n"},
		{"Queued", time.Second, ""},
		{"Running", time.Minute, ""},
	} {
		t.Run(fmt.Sprint(c.state, c.duration), func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				edge, err := ConnectTo(StartServer(t, func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/explain/job/report" {
						fmt.Fprint(w, `{"Awaited":["db"],"Runs":[{"Id":"1","Why":"it is waiting for the function db"}]}`)
						return
					}
					fmt.Fprintf(w, `{"State":%q}`, c.state)
				}))(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer edge.Close()
				var out strings.Builder
				stop := edge.reportQueuedRun(t.Context(), &out, "report", "1")
				time.Sleep(c.duration)
				stop()
				if got := out.String(); got != c.want {
					t.Errorf("report of a run that is %s for %v = %q, want %q", c.state, c.duration, got, c.want)
				}
			})
		})
	}
}
