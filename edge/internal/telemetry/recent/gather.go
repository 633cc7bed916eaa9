package recent

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// answersWithin is how long other edges have to answer.
const answersWithin = 250 * time.Millisecond

// Gather asks this log and the other edges. With an error the attempts are those of this edge alone.
func (l *Log) Gather(
	ctx context.Context, ask *wire.AttemptsAsk, others func(context.Context, string, proto.Message, time.Duration) ([][]byte, error),
) ([]*wire.Attempt, error) {
	ask.Edge = l.Edge
	all := l.Find(ask).GetAttempts()
	answers, err := others(ctx, wire.SubjectAttempts, ask, answersWithin)
	if err != nil {
		return all, fmt.Errorf("asking other edges for attempts: %w", err)
	}
	for _, raw := range answers {
		var answer wire.Attempts
		if err := proto.Unmarshal(raw, &answer); err != nil {
			return all, fmt.Errorf("reading the attempts of another edge: %w", err)
		}
		all = append(all, answer.GetAttempts()...)
	}
	return newest(all), nil
}

// newest sorts attempts, the newest first, and keeps as many calls and events as an answer has.
func newest(all []*wire.Attempt) []*wire.Attempt {
	slices.SortStableFunc(all, func(a, b *wire.Attempt) int { return cmp.Compare(b.GetBeganUnixMs(), a.GetBeganUnixMs()) })
	had := map[bool]int{}
	return slices.DeleteFunc(all, func(a *wire.Attempt) bool {
		event := a.GetEvent() != ""
		had[event]++
		return had[event] > mostFound
	})
}
