package httpapi_test

import (
	"errors"
	"strings"
	"testing"
)

func TestPauseAndKeepAwakeAreForOperatorsOnly(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	for _, path := range []string{"/pause/fibonacci", "/keep-awake"} {
		for _, method := range []string{"PUT", "DELETE"} {
			public := doRequest(b.api.Public(), externalPeer, method, path)
			internal := doRequest(b.api.Internal(), externalPeer, method, path)
			if public.Code != 404 || internal.Code < 400 || len(b.scaled) > 0 {
				t.Errorf("%s %s: %d and %d, stored %v", method, path, public.Code, internal.Code, b.scaled)
			}
		}
	}
}

func TestPauseIsRefusedUnderAnOlderScaler(t *testing.T) {
	t.Parallel()
	b := setupOperator(t) // like older releases, the fake scaler ignores CheckPause
	w := doRequest(b.api.Internal(), loopbackPeer, "PUT", "/pause/fibonacci")
	if w.Code != 409 || !strings.Contains(w.Body.String(), "earlier release") || len(b.scaled) > 0 {
		t.Errorf("%d %s, stored %v", w.Code, w.Body, b.scaled)
	}
}

func TestClusterNamesTheScalerWithoutALockInTheQueue(t *testing.T) {
	t.Parallel()
	b := setupOperator(t)
	b.stateErr = errors.New("no leader")
	if w := doRequest(b.api.Internal(), loopbackPeer, "GET", "/cluster"); !strings.Contains(w.Body.String(),
		`"Leader":"scaler-with-lease"`) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
