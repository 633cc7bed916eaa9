package wake

import (
	"maps"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
)

const (
	// hintDuration is how long after a wake hints are sent. It matches how long edges use a hint.
	hintDuration = 30 * time.Second
	// maxHintedFunctions limits the functions tracked at once.
	maxHintedFunctions = 10_000
)

// hintSchedule lists when a hint is sent, relative to the first time. It is repeated because any message may
// be lost.
var hintSchedule = []time.Duration{
	0, 50 * time.Millisecond, 150 * time.Millisecond, 400 * time.Millisecond, time.Second, 2 * time.Second,
}

// hintSender sends edges the addresses of newly woken replicas, in case no leader is publishing them. It is
// not safe for concurrent use.
type hintSender struct {
	waker     *Waker
	until     map[string]time.Time // by function
	published map[hintKey]*hintProgress
}

// hintKey identifies one phase of one incarnation of a replica.
type hintKey struct {
	function, replica, instance string
	phase                       orchestrator.Phase
}

type hintProgress struct {
	since time.Time
	sent  int
}

func newHintSender(w *Waker) *hintSender {
	return &hintSender{waker: w, until: map[string]time.Time{}, published: map[hintKey]*hintProgress{}}
}

// track starts sending hints for a function that was woken.
func (s *hintSender) track(function string, now time.Time) {
	if _, known := s.until[function]; known || len(s.until) < maxHintedFunctions {
		s.until[function] = now.Add(hintDuration)
	}
}

// sendDue sends the hints that are due, and returns the longest time to wait before the next call.
func (s *hintSender) sendDue(now time.Time, view *workload.View) time.Duration {
	if len(s.until) == 0 {
		return time.Hour
	}
	next := hintDuration
	leading := s.waker.Leading()
	present := map[hintKey]bool{}
	for name, until := range s.until {
		f := view.Functions[name]
		if f == nil || now.After(until) {
			delete(s.until, name)
			continue
		}
		for i := range f.Replicas {
			replica := &f.Replicas[i]
			if replica.Phase != orchestrator.Starting && replica.Phase != orchestrator.Ready {
				continue
			}
			key := hintKey{name, replica.Name, replica.Instance, replica.Phase}
			present[key] = true
			progress := s.published[key]
			if progress == nil {
				progress = &hintProgress{since: now}
				s.published[key] = progress
			}
			for progress.sent < len(hintSchedule) && now.Sub(progress.since) >= hintSchedule[progress.sent] {
				if !leading {
					s.waker.Hint(name, f, replica)
				}
				progress.sent++
			}
			if progress.sent < len(hintSchedule) {
				next = min(next, progress.since.Add(hintSchedule[progress.sent]).Sub(now))
			}
		}
	}
	maps.DeleteFunc(s.published, func(key hintKey, _ *hintProgress) bool { return !present[key] })
	return max(next, time.Millisecond)
}
