package synccall_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/edgetest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// startSleepingApp starts an edge whose function "app" is asleep. Once woken, it responds with the Prefer header.
func startSleepingApp(t *testing.T, useFastPath bool, spec *function.Specification) (e *edgetest.Edge, wake func()) {
	t.Helper()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, r.Header.Get("Prefer"))
	}))
	t.Cleanup(app.Close)
	config := edgetest.Config{
		FastPath: useFastPath,
		ConfigureCalls: func(calls *synccall.Handler) {
			calls.EnqueueAsync = func(w http.ResponseWriter, _ *http.Request, _ *httpapi.RequestInfo) {
				w.WriteHeader(http.StatusAccepted)
			}
		},
	}
	e = edgetest.Start(t, config, app.Listener.Addr().String())
	e.Functions.Apply(&wire.FunctionRecord{Name: "app", Version: &wire.Version{Epoch: 1, Seq: 2}}, spec)
	return e, func() {
		e.Functions.Apply(&wire.FunctionRecord{
			Name:            "app",
			Version:         &wire.Version{Epoch: 1, Seq: 3},
			DesiredReplicas: 1,
			Replicas:        e.Record.GetReplicas(),
		}, spec)
	}
}

// getApp calls the function "app", and returns the status and the body, or the error.
func getApp(e *edgetest.Edge, header http.Header) string {
	request, _ := http.NewRequest(http.MethodGet, "http://"+e.Addr+"/function/app/", nil)
	request.Header = header
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", string(body))
}

func TestForwardPreferLeavesHeaderToSleepingFunction(t *testing.T) {
	t.Parallel()
	for _, prefer := range []string{"respond-async", "wait=0", "respond-async, wait=0"} {
		for _, useFastPath := range []bool{false, true} {
			t.Run(fmt.Sprint(prefer, ", fast path ", useFastPath), func(t *testing.T) {
				t.Parallel()
				e, wake := startSleepingApp(t, useFastPath, &function.Specification{ForwardPrefer: true})
				result := make(chan string, 1)
				go func() { result <- getApp(e, http.Header{"Prefer": {prefer}}) }()
				f, _ := e.Functions.Get("app")
				testkit.Eventually(t, time.Minute, "the request waits or has ended", func() bool {
					return f.Load().Pending() == 1 || len(result) == 1
				})
				wake()
				if got, want := <-result, "200 "+prefer; got != want {
					t.Errorf("status and the Prefer header that the function got = %q, want %q", got, want)
				}
			})
		}
	}
}

func TestNonWakingRequestWaitsForEndOfWarmup(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	e, wake := startSleepingApp(t, false, &function.Specification{NoWakePaths: []string{""}})
	wake()
	f, _ := e.Functions.Get("app")
	lease, ok := f.TryLeaseReplica(loadreport.Sync, nil) // reaches the warm-up limit of one call
	if !ok {
		t.Fatal("no replica")
	}
	defer lease.End()
	if got, want := getApp(e, http.Header{}), "200 "; got != want {
		t.Errorf("response to a request during the warm-up = %q, want %q", got, want)
	}
}

func TestNonWakingRequestsUnderSyncLimit(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	for _, limit := range []string{
		function.AnnotationNumberParallelRequestSync, function.AnnotationNumberParallelRequestPerPodSync,
	} {
		for _, c := range []struct {
			noWakePaths string
			grantsSlot  bool
			want        string
		}{{"/=200", false, "200 "}, {"/", true, "200 "}, {"/=503", false, "503 "}} {
			t.Run(fmt.Sprint(limit, c), func(t *testing.T) {
				t.Parallel()
				spec, _ := function.Parse("app", map[string]string{limit: "1", function.AnnotationNoWakePaths: c.noWakePaths})
				e, wake := startSleepingApp(t, false, &spec)
				wake()
				f, _ := e.Functions.Get("app")
				e.Functions.OnSlotsChanged = func() { // like the queue, it grants a slot only when it is asked
					if pending := f.Load().Pending(); pending != 0 {
						t.Errorf("pending requests = %d, want none, because they scale the function", pending)
					}
					for _, report := range e.Functions.TakeSlotReport(false) {
						if pools := report.GetPools(); c.grantsSlot && len(pools) > 0 && pools[0].GetHeld() == 0 {
							e.Functions.ApplySlotAssignment(&wire.SlotOrder{Shares: []*wire.SlotShare{
								{Function: "app", Replica: pools[0].GetReplica(), Instance: pools[0].GetInstance(), Granted: 1},
							}})
						}
					}
				}
				if got := getApp(e, http.Header{}); !strings.HasPrefix(got, c.want) {
					t.Errorf("response = %q, want the status %s", got, c.want)
				}
			})
		}
	}
}
