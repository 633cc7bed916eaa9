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

// hintSender sends hints: messages that give edges the address of a newly woken replica. The leader publishes
// addresses in the function table, so only a standby scaler sends hints, in case there is no leader. It is
// not safe for concurrent use.
type hintSender struct {
	waker         *Waker
	hintDeadlines map[string]time.Time // when to stop sending hints, by function
	progress      map[hintKey]*hintProgress
}

// hintKey identifies one phase of one incarnation of a replica.
type hintKey struct {
	function, replica, instance string
	phase                       orchestrator.Phase
}

// hintProgress is how far one hint has advanced through hintSchedule.
type hintProgress struct {
	startedAt time.Time
	stepsDone int
}

func newHintSender(w *Waker) *hintSender {
	return &hintSender{waker: w, hintDeadlines: map[string]time.Time{}, progress: map[hintKey]*hintProgress{}}
}

// track starts sending hints for a function that was woken.
func (s *hintSender) track(function string, now time.Time) {
	if _, isTracked := s.hintDeadlines[function]; isTracked || len(s.hintDeadlines) < maxHintedFunctions {
		s.hintDeadlines[function] = now.Add(hintDuration)
	}
}

// sendDue sends the hints that are due, and returns the longest time to wait before the next call.
func (s *hintSender) sendDue(now time.Time, workloads *workload.Snapshot) time.Duration {
	if len(s.hintDeadlines) == 0 {
		return time.Hour
	}
	nextDelay := hintDuration
	isLeading := s.waker.IsLeading()
	currentKeys := map[hintKey]bool{}
	for name, deadline := range s.hintDeadlines {
		f := workloads.Functions[name]
		if f == nil || now.After(deadline) {
			delete(s.hintDeadlines, name)
			continue
		}
		for i := range f.Replicas {
			replica := &f.Replicas[i]
			if replica.Phase != orchestrator.Starting && replica.Phase != orchestrator.Ready {
				continue
			}
			key := hintKey{name, replica.Name, replica.Instance, replica.Phase}
			currentKeys[key] = true
			progress := s.progress[key]
			if progress == nil {
				progress = &hintProgress{startedAt: now}
				s.progress[key] = progress
			}
			for progress.stepsDone < len(hintSchedule) && now.Sub(progress.startedAt) >= hintSchedule[progress.stepsDone] {
				if !isLeading {
					s.waker.PublishHint(name, f, replica)
				}
				progress.stepsDone++
			}
			if progress.stepsDone < len(hintSchedule) {
				nextDelay = min(nextDelay, progress.startedAt.Add(hintSchedule[progress.stepsDone]).Sub(now))
			}
		}
	}
	maps.DeleteFunc(s.progress, func(key hintKey, _ *hintProgress) bool { return !currentKeys[key] })
	return max(nextDelay, time.Millisecond)
}
