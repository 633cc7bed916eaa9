package controller_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitingMemberSaysWhatItWaitsFor(t *testing.T) {
	runWithGroup(t, nil, func(fx *fixture) {
		check := func(want string) {
			fx.t.Helper()
			synctest.Sleep(25 * time.Second)
			explained := strings.Join(fx.explain("b").WaitingFor, ", ")
			if noted := fx.scalerController.GroupWaits(fx.t.Context())["b"]; explained != want || noted != want {
				fx.t.Errorf("explain has %q and doctor %q, want %q", explained, noted, want)
			}
		}
		fx.call("a")
		fx.edges[1].addCalls("a", "a-0", 2)
		check("") // b has no work
		fx.edges[0].addWaitingCalls("b", 1)
		check("a to finish 2 requests")
		fx.edges[1].addCalls("a", "a-0", -2)
		check("")
	})
}
