package notify_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/notify"
)

func TestSignalsAreCoalesced(t *testing.T) {
	t.Parallel()
	s := notify.NewSignal()
	for range 3 {
		s.Send()
	}
	<-s
	select {
	case <-s:
		t.Error("received a second wakeup")
	default:
	}
	s.Send()
	<-s
}

func TestSleepEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		startedAt := time.Now()
		if !notify.Sleep(t.Context(), time.Minute) || time.Since(startedAt) != time.Minute {
			t.Errorf("a pause of a minute took %v", time.Since(startedAt))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if notify.Sleep(ctx, time.Minute) || time.Since(startedAt) != time.Minute+time.Second {
			t.Errorf("the canceled pause took %v", time.Since(startedAt)-time.Minute)
		}
	})
}
