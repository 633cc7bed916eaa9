package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/httpapi"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// defaultPage is how many calls a page has where the caller names no limit.
	defaultPage = 100
	// deadPerCommand bounds what one command redrives or purges, so that apply stays short.
	deadPerCommand = 5000
)

// GetResult reads what a function answered.
func (s *Server) GetResult(
	ctx context.Context, r *connect.Request[wire.GetResultRequest],
) (*connect.Response[wire.GetResultResponse], error) {
	id, err := oneCall(r.Msg.GetId())
	if err != nil {
		return nil, err
	}
	call, ok, err := s.call(ctx, id)
	switch {
	case err != nil:
		return nil, s.failed(err)
	case !ok:
		return connect.NewResponse(&wire.GetResultResponse{}), nil
	}
	answer := &wire.GetResultResponse{Call: s.describe(call)}
	if call.FinishedUnixMs == 0 || call.Answer == 0 || call.KeptUntilMs <= time.Now().UnixMilli() {
		return connect.NewResponse(answer), nil
	}
	if answer.Answer, err = s.config.Node.Payload(call.Answer); err != nil {
		var now fsm.Call
		s.config.Node.View(func(m *fsm.Machine) { now, _ = m.Call(id) })
		if now.Answer == call.Answer { // not forgotten in between
			s.config.Log.Error("a kept answer cannot be read", "id", id.String(), "err", err)
			return nil, connect.NewError(connect.CodeInternal, errors.New("the kept answer cannot be read"))
		}
	}
	return connect.NewResponse(answer), nil
}

func oneCall(raw []byte) (raftcmd.ID, error) {
	if len(raw) != len(raftcmd.ID{}) {
		return raftcmd.ID{}, connect.NewError(connect.CodeInvalidArgument, errors.New("id must have 16 bytes"))
	}
	return raftcmd.ID(raw), nil
}

// pageSize is how many calls the next page has. limit is what was asked for; 0: nothing was.
func pageSize(limit uint32) int {
	if limit == 0 {
		return defaultPage
	}
	return int(min(limit, httpapi.MaxPage))
}

// Dead lists dead calls, newest first.
func (l leader) Dead(ctx context.Context, function string, page httpapi.Page) ([]*wire.Call, error) {
	return l.page(ctx, func(m *fsm.Machine) (some []fsm.Call, found bool) {
		calls, found := m.DeadOf(l.config.Names.Parse(m, function), page.After)
		if !found {
			return nil, false
		}
		for c := range calls {
			some = append(some, c)
			if len(some) == pageSize(page.Limit) {
				break
			}
		}
		return some, true
	})
}

// RedriveDead puts dead calls back into the queue.
func (l leader) RedriveDead(ctx context.Context, function string, id raftcmd.ID) (uint64, error) {
	return l.eachDead(ctx, function, id, func(d raftcmd.DeadCalls) raftcmd.Command { return raftcmd.Redrive{DeadCalls: d} })
}

// PurgeDead forgets dead calls.
func (l leader) PurgeDead(ctx context.Context, function string, id raftcmd.ID) (uint64, error) {
	return l.eachDead(ctx, function, id, func(d raftcmd.DeadCalls) raftcmd.Command { return raftcmd.Purge{DeadCalls: d} })
}

// eachDead proposes command after command until the calls that are dead now are dealt with.
func (s *Server) eachDead(
	ctx context.Context, function string, id raftcmd.ID, propose func(raftcmd.DeadCalls) raftcmd.Command,
) (count uint64, err error) {
	if function == "" || len(function) > maxName {
		return 0, connect.NewError(connect.CodeInvalidArgument, fmt.Errorf("function has %d bytes, 1 to %d are allowed", len(function), maxName))
	}
	which := raftcmd.DeadCalls{ID: id, Limit: deadPerCommand}
	return s.untilDone(ctx, func(ctx context.Context) (done uint64, more bool, err error) {
		if which.Function == "" {
			if err := s.config.Node.ReadBarrier(ctx); err != nil {
				return 0, false, err
			}
			which.Function = cmp.Or(s.parseName(function), function)
		}
		if which.ID == (raftcmd.ID{}) && which.UpTo == 0 {
			s.config.Node.View(func(m *fsm.Machine) {
				calls, _ := m.DeadOf(which.Function, raftcmd.ID{})
				for newest := range calls {
					which.UpTo = newest.Ended
					return
				}
			})
			if which.UpTo == 0 {
				return 0, false, nil // none is dead
			}
		}
		results, _, err := s.config.Node.Propose(ctx, []raftcmd.Command{propose(which)})
		if err != nil {
			return 0, false, err
		}
		return results[0].Count, results[0].More, nil
	})
}
