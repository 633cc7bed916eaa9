package streams

import (
	"context"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// inFlightDivisor sets the part of the capacity that is allowed for messages on their way into the log. The leader
	// does not see those yet, so without it, concurrent publishers would get 429 before a subscription has ended.
	inFlightDivisor = 16
	// blameDivisor sets the part of all backlogs that missing functions must hold to count as the cause of a 429.
	blameDivisor = 16
)

// endSubscriptionsInTheWay ends the subscriptions of long absent functions for as long as their backlog would have a
// message refused. It reports whether it has tried to end any.
func (s *Service) endSubscriptionsInTheWay(ctx context.Context, message *wire.StreamCommand, payloadSize int) bool {
	longAbsent := s.longAbsent.Load()
	if longAbsent == nil || len(*longAbsent) == 0 {
		return false
	}
	isGone := func(storedName string) bool {
		entry, isBack := s.config.Names.Lookup(storedName)
		return (*longAbsent)[storedName] && (!isBack || entry.Record.GetDeleted())
	}
	probe := &wire.StreamCommand{
		Stream:     message.GetStream(),
		Version:    message.GetVersion(),
		MaxStreams: message.GetMaxStreams(),
		MaxBytes:   message.GetMaxBytes() - message.GetMaxBytes()/inFlightDivisor,
		Command:    message.GetCommand(),
	}
	for hasTried := false; ; hasTried = true {
		var name, function string
		s.config.Node.View(func(m *fsm.Machine) {
			state := fsm.StateOf[*stream.State](m)
			result := state.CheckAppend(m, probe, payloadSize, max(m.NowUnixMs(), time.Now().UnixMilli()))
			if isCausedByBacklog(result) {
				name, function = findSubscriberInTheWay(state, isGone, result.Detail == stream.DetailShareUsed)
			}
		})
		if function == "" {
			return hasTried
		}
		command := unsubscribeCommand(name, function, stream.Version4)
		results, err := s.propose(ctx, command)
		if err != nil {
			return true // the publisher gets 429, or the same error
		}
		s.logIfEnded(command, results[0])
	}
}

// findSubscriberInTheWay returns the missing function that holds the largest backlog, and its stream. function is empty
// if the other subscribers would keep the streams full anyway.
func findSubscriberInTheWay(
	state *stream.State, isGone func(storedName string) bool, onlyAnonymous bool,
) (name, function string) {
	var allBytes, heldBytes, largestBytes uint64
	for _, s := range state.Streams() {
		bytes := s.BacklogBytes(onlyAnonymous)
		allBytes += bytes
		var slowestGone stream.Subscription
		var lagOfOthers uint64
		for _, sub := range s.Subscriptions() {
			if !isGone(sub.Function) {
				lagOfOthers = max(lagOfOthers, sub.Runnable)
			} else if sub.Runnable > slowestGone.Runnable {
				slowestGone = sub
			}
		}
		if slowestGone.Runnable <= lagOfOthers {
			continue
		}
		// An estimate, which assumes messages of equal size.
		held := uint64(float64(bytes) * float64(slowestGone.Runnable-lagOfOthers) / float64(slowestGone.Runnable))
		heldBytes += held
		if held > largestBytes {
			largestBytes = held
			name, function = s.Info().Name, slowestGone.Function
		}
	}
	if heldBytes < allBytes/blameDivisor {
		return "", ""
	}
	return name, function
}
