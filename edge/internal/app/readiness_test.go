package app

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

func TestStoppingEdgeIsServingForItsDrainDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &App{functionTable: functiontable.New()}
		admin := a.newAdminHandler(nil)
		expect := func(when string, wantReady, wantServing bool) {
			t.Helper()
			for path, want := range map[string]bool{"/ready": wantReady, "/ready?check=serving": wantServing} {
				response := httptest.NewRecorder()
				admin.ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil))
				if (response.Code == http.StatusOK) != want {
					t.Errorf("%s, %s responds with %d", when, path, response.Code)
				}
			}
		}
		expect("without the function table", false, false)
		a.functionTable.MarkSynced()
		expect("with the function table", true, true)

		a.isStopping.Store(true)
		go a.serving.outlastDelay(t.Context(), 30*time.Second)
		notify.Sleep(t.Context(), 30*time.Second-time.Millisecond)
		expect("at the end of the delay", false, true)
		notify.Sleep(t.Context(), 2*time.Millisecond)
		expect("after the delay", false, false)
	})
}

func TestListenersOutlastTheServingProbe(t *testing.T) {
	for name, c := range map[string]struct {
		isProbed    bool
		delay, want time.Duration
	}{
		"only /ready is probed": {false, 30 * time.Second, 30 * time.Second},
		"a long delay":          {true, 30 * time.Second, 35 * time.Second},
		"a short delay":         {true, time.Second, 2 * time.Second},
		"no delay":              {true, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var probe servingProbe
			if c.isProbed {
				_ = probe.check()
			}
			start := time.Now()
			probe.outlastDelay(t.Context(), c.delay)
			if got := time.Since(start); got != c.want {
				t.Errorf("%s: the listeners close after %v, want %v", name, got, c.want)
			}
		})
	}
}
