package replica_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestCrashLoopDetection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, f := newSet(t, newRecord(1, 1))
		seq := uint64(1)
		apply := func(replicas ...*wire.Replica) {
			seq++
			s.Apply(newRecord(1, seq, replicas...), defaultSpec())
		}
		crashed := func(n, times int) *wire.Replica {
			r := newReplica(n, pending)
			r.Detail = fmt.Sprintf("exit status 1; crash %d, again in 4s", times)
			return r
		}
		check := func(inCrashLoop, canStart bool) {
			t.Helper()
			if got := f.InCrashLoop(time.Now()); got != inCrashLoop {
				t.Errorf("InCrashLoop = %v", got)
			}
			if got := f.CanStart(); got != canStart {
				t.Errorf("CanStart = %v", got)
			}
		}
		check(false, true)
		for times := 1; times <= 3; times++ {
			apply(crashed(1, times))
			apply(crashed(1, times)) // a second record about the same crash
			check(false, false)
			time.Sleep(5 * time.Second)
			apply(newReplica(1, starting))
		}
		check(false, false)
		if diagnosis := f.Diagnosis(); !strings.Contains(diagnosis, "exit status 1; crash 3") { // kept during the restart
			t.Errorf("Diagnosis = %q", diagnosis)
		}
		time.Sleep(14 * time.Second)
		check(false, false)
		time.Sleep(time.Second) // 30 s since the first crash
		check(true, false)
		apply(crashed(1, 3), newReplica(2, starting))
		check(false, false) // the other replica may start
		apply(crashed(1, 4))
		check(true, false)
		apply()
		check(false, false) // asleep: the next call starts afresh
		apply(crashed(1, 1))
		check(false, false)
		apply(newReplica(1, ready))
		check(false, true)
		if diagnosis := f.Diagnosis(); diagnosis != "" {
			t.Errorf("Diagnosis of a ready function = %q", diagnosis)
		}
	})
}
