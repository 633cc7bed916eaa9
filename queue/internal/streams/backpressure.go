package streams

import (
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// rejectionNoticeDuration limits how long a rejected message is reported, because the free disk space may change.
const rejectionNoticeDuration = 10 * time.Minute

// rejection is a message for which the backlog of the subscribers left no space.
type rejection struct {
	command     *wire.StreamCommand
	payloadSize int
	at          time.Time
}

func isCausedByBacklog(result fsm.Result) bool {
	return result.Detail == stream.DetailSubscribersBehind || result.Detail == stream.DetailShareUsed
}

// Backpressure names the slowest subscriber of the stream with the largest backlog, and the limit that is reached.
type Backpressure struct {
	Stream, Function, Limit string
}

// Backpressure returns why publishers get 429. ok is false unless a recently rejected message would be rejected again.
func (s *Service) Backpressure(now time.Time) (cause Backpressure, ok bool) {
	last := s.lastRejection.Load()
	if last == nil || now.Sub(last.at) > rejectionNoticeDuration {
		return Backpressure{}, false
	}
	s.config.Node.View(func(m *fsm.Machine) {
		state := fsm.StateOf[*stream.State](m)
		result := state.CheckAppend(m, last.command, last.payloadSize, max(m.NowUnixMs(), now.UnixMilli()))
		isShareUsed := result.Detail == stream.DetailShareUsed
		largest := state.LargestBacklog(isShareUsed)
		if !isCausedByBacklog(result) || largest == nil {
			return
		}
		cause = Backpressure{Stream: largest.Info().Name, Limit: "QUEUE_STREAM_BYTES"}
		if isShareUsed {
			cause.Limit = "QUEUE_SHARE_PERCENT"
		} else if last.command.GetMaxBytes() < s.config.MaxBytes {
			cause.Limit = "the queue's free disk space"
		}
		var maxRunnable uint64
		for _, subscription := range largest.Subscriptions() {
			if subscription.Runnable > maxRunnable {
				maxRunnable = subscription.Runnable
				cause.Function = s.config.Names.PublicName(subscription.Function)
			}
		}
	})
	return cause, cause.Function != ""
}
