package replica_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestCrashLoopDetection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, f := newSet(t, newRecord(1, 1))
		seq := uint64(1)
		applyReplicas := func(replicas ...*wire.Replica) {
			seq++
			s.Apply(newRecord(1, seq, replicas...), defaultSpec())
		}
		crashedReplica := func(n, crashCount int) *wire.Replica {
			r := newReplica(n, pending)
			r.Detail = fmt.Sprintf("exit status 1; crash %d, again in 4s", crashCount)
			r.Cause = "Crashed"
			r.CrashCount = uint32(crashCount)
			return r
		}
		checkState := func(wantCrashLoop, wantCanStart bool) {
			t.Helper()
			if got := f.InCrashLoop(time.Now()); got != wantCrashLoop {
				t.Errorf("InCrashLoop() = %v, want %v", got, wantCrashLoop)
			}
			if got := f.CanStart(); got != wantCanStart {
				t.Errorf("CanStart() = %v, want %v", got, wantCanStart)
			}
		}
		checkState(false, true)
		for crashCount := 1; crashCount <= 3; crashCount++ {
			applyReplicas(crashedReplica(1, crashCount))
			applyReplicas(crashedReplica(1, crashCount)) // a second function table update about the same crash
			checkState(false, false)
			time.Sleep(5 * time.Second)
			applyReplicas(newReplica(1, starting))
		}
		checkState(false, false)
		if diagnosis := f.Diagnosis(&internalCaller); !strings.Contains(diagnosis, "exit status 1; crash 3") { // kept during the restart
			t.Errorf("Diagnosis() = %q, want it to contain %q", diagnosis, "exit status 1; crash 3")
		}
		time.Sleep(14 * time.Second)
		checkState(false, false)
		time.Sleep(time.Second) // 30 s since the first crash
		checkState(true, false)
		applyReplicas(crashedReplica(1, 3), newReplica(2, starting))
		checkState(false, false) // the other replica may start
		applyReplicas(crashedReplica(1, 4))
		checkState(true, false)
		applyReplicas()
		// scaled to zero: the crash count is reset, but the last start is still known to have crashed
		checkState(false, false)
		applyReplicas(crashedReplica(1, 1))
		checkState(false, false)
		applyReplicas(newReplica(1, ready))
		checkState(false, true)
		if diagnosis := f.Diagnosis(&internalCaller); diagnosis != "" {
			t.Errorf("Diagnosis() of a ready function = %q, want none", diagnosis)
		}
	})
}

func TestCrashesWhileFollowersStartAreNoCrashLoop(t *testing.T) {
	t.Parallel()
	for awaited, isExcused := range map[string]bool{wire.AwaitedFollowerPrefix + "db.staging": true, "db.staging": false} {
		synctest.Test(t, func(t *testing.T) {
			s, f := newSet(t, newRecord(1, 1))
			seq := uint64(1)
			applyAfter := func(delay time.Duration, crashCount uint32, awaited ...string) {
				time.Sleep(delay)
				r := newReplica(1, pending)
				r.Cause = "Crashed"
				r.CrashCount = crashCount
				seq++
				record := newRecord(1, seq, r)
				record.Awaited = awaited
				s.Apply(record, defaultSpec())
			}
			expectCrashLoop := func(when string, want bool) {
				t.Helper()
				if got := f.InCrashLoop(time.Now()); got != want {
					t.Errorf("awaiting %q, %s: InCrashLoop() = %t, want %t", awaited, when, got, want)
				}
			}
			for crashCount := range uint32(3) {
				applyAfter(15*time.Second, crashCount+1, awaited)
			}
			expectCrashLoop("during the wait", !isExcused)
			applyAfter(15*time.Second, 3)
			applyAfter(10*time.Second, 0) // the kubelet reports the exit first, and the back-off later
			applyAfter(5*time.Second, 0)
			applyAfter(10*time.Second, 4)
			applyAfter(time.Minute, 4)
			expectCrashLoop("after a crash 10 s after the wait", !isExcused)
			applyAfter(0, 5)
			expectCrashLoop("after a later crash", true)
			applyAfter(0, 5, awaited)
			expectCrashLoop("while a new leader reads the followers' counts", true)
		})
	}
}

var internalCaller = access.NewPrincipal(access.Caller{}, access.Keys{IsOperator: true}, access.Settings{}, nil)
