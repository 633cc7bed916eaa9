package transparency

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// maxStarting is how many scenarios may work at once. The others have not begun, or are in a planned pause. If
	// all began at once, a busy machine would take so long over a TLS handshake that the edge's timers would fire.
	maxStarting = 8
	// hangMargin is how much longer than planned a scenario may make no progress on an idle machine.
	hangMargin = 15 * time.Second
)

// A launcher runs scenarios side by side, and begins them as fast as the machine allows.
type launcher struct {
	t        *testing.T
	running  sync.WaitGroup
	starting chan struct{}
	// belowEnded has a channel for each edge with a lowered limit, which is closed after the scenario below that limit.
	belowEnded map[string]chan struct{}
}

func newLauncher(t *testing.T) *launcher {
	return &launcher{t: t, starting: make(chan struct{}, maxStarting), belowEnded: map[string]chan struct{}{}}
}

// launch begins the scenarios of a batch. The two that share an edge with a lowered limit run in turn, and the one
// below the limit runs first: the edge may still count the crowd of a scenario that has just ended.
func (l *launcher) launch(b *batch) {
	for _, s := range b.scenarios {
		if s.edgeEnv == "" {
			l.starting <- struct{}{}
			l.running.Go(func() { l.run(b, s) })
			continue
		}
		if l.belowEnded[s.edgeEnv] == nil {
			l.belowEnded[s.edgeEnv] = make(chan struct{})
		}
		belowEnded := l.belowEnded[s.edgeEnv]
		l.running.Go(func() {
			if s.protection == "" {
				defer close(belowEnded)
			} else {
				<-belowEnded
			}
			l.starting <- struct{}{}
			l.run(b, s)
		})
	}
}

func (l *launcher) run(b *batch, s scenario) {
	e := events{
		onPause:   sync.OnceFunc(func() { <-l.starting }),
		onWaiting: sync.OnceFunc(b.noteSent),
		onArrival: sync.OnceFunc(func() { b.noteArrival(l.t) }),
	}
	l.t.Run(s.fullName(), func(t *testing.T) { b.compare(t, s, e) })
	// Nobody may wait for a scenario that has failed early, or that -run does not select.
	e.onPause()
	e.onWaiting()
	e.onArrival()
}

// events are the steps of a scenario that others wait for. Each may be reported more than once.
type events struct {
	onPause   func() // a planned pause begins
	onWaiting func() // the requests that should meet a cold start have been sent
	onArrival func() // the request has reached the application
}

// pauses reports whether the scenario mostly waits once its requests have been sent.
func (s scenario) pauses() bool {
	return s.pauseTime()+s.delay >= time.Second || s.state == asleep || s.hold > 0
}

// A watchdog tells a scenario that hangs from one that is slow. A crowd that is served in turn can take minutes on a
// busy machine, but its members keep ending. So can a large body, but its data keeps moving.
type watchdog struct {
	lastProgress atomic.Pointer[time.Time]
}

func (w *watchdog) noteProgress() { w.lastProgress.Store(new(time.Now())) }

// watch returns a context that ends when there has been no progress for hangMargin longer than planned.
func (w *watchdog) watch(ctx context.Context, planned time.Duration) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	w.noteProgress()
	go func() {
		defer cancel()
		for {
			last := w.lastProgress.Load()
			notify.Sleep(ctx, time.Until(last.Add(planned)))
			err := testkit.Await(ctx, hangMargin, time.Second, func() error {
				if w.lastProgress.Load() == last {
					return harness.ErrConditionNotMet
				}
				return nil
			})
			if err != nil {
				return
			}
		}
	}()
	return ctx
}
