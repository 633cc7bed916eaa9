package rpc

import (
	"cmp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	streamfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxStreamProblems limits the size of a health report.
const maxStreamProblems = 1_000

// streamProblems returns the functions that miss stream messages: first those whose subscription was refused, and
// then those whose messages have expired most recently. Before them comes the one whose backlog blocks publishers.
func (s *Server) streamProblems(nowUnixMs int64) (problems []*wire.StreamProblem) {
	if s.config.Streams == nil {
		return nil
	}
	for _, refusal := range s.config.Streams.AllRefusals() {
		problems = append(problems, &wire.StreamProblem{
			Stream:   refusal.Stream,
			Function: refusal.Function,
			Refusal:  refusal.Reason,
		})
	}
	s.config.Node.View(func(m *fsm.Machine) {
		for _, stream := range fsm.StateOf[*streamfsm.State](m).Streams() {
			info := stream.Info()
			if info.First <= 1 {
				continue // no message has left the stream
			}
			for _, subscription := range stream.Subscriptions() {
				if subscription.LastGapUnixMs > 0 {
					problems = append(problems, &wire.StreamProblem{
						Stream:       info.Name,
						Function:     s.config.Names.PublicName(subscription.Function),
						ExpiredAgoMs: uint64(max(0, nowUnixMs-subscription.LastGapUnixMs)),
						Limit:        subscription.LastGapLimit,
					})
				}
			}
		}
	})
	if len(problems) > maxStreamProblems {
		slices.SortStableFunc(problems, func(a, b *wire.StreamProblem) int {
			return cmp.Compare(a.GetExpiredAgoMs(), b.GetExpiredAgoMs())
		})
	}
	if cause, ok := s.config.Streams.Backpressure(time.UnixMilli(nowUnixMs)); ok {
		problems = slices.Insert(problems, 0, &wire.StreamProblem{
			Stream:       cause.Stream,
			Function:     cause.Function,
			Limit:        cause.Limit,
			ExpiredAgoMs: streams.NeverExpiredMs,
		})
	}
	return problems[:min(len(problems), maxStreamProblems)]
}
