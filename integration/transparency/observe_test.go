package transparency

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// hangMargin is how much longer than planned an exchange may take on an idle machine.
const hangMargin = 15 * time.Second

// outcomesKey holds the different ways in which the exchange and its crowd ended, such as "200 complete".
const outcomesKey = "outcomes"

var lastID atomic.Int64

func newID() string { return strconv.FormatInt(lastID.Add(1), 10) }

// observe runs the scenario, and returns what both ends saw. The application records it in dir under id.
func (s scenario) observe(ctx context.Context, via route, dir, id string) observation {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var lastStart atomic.Pointer[time.Time] // of a request; starting a crowd takes a while on a busy machine
	lastStart.Store(new(time.Now()))
	go func() {
		defer cancel()
		for notify.Sleep(ctx, time.Second) {
			late := time.Since(*lastStart.Load()) - s.duration() - s.member.duration()
			if late > hangMargin && late > testkit.Stretch(hangMargin) {
				return
			}
		}
	}()
	c := newClient(ctx, via)
	r := s.request
	r.ID = id
	r.Group = id
	other := request{plan: plan{Group: newID()}, grpc: r.grpc}
	switch s.neighbour {
	case stalled:
		other.Up = bodyOf(windowBulkBytes)
		if via.http2 {
			other.Up = bodyOf(bulkBytes) // it must also fill the socket to the replica
		}
		other.Up.ReadPause = time.Hour
		go c.do(other)
		notify.Sleep(ctx, time.Second) // for its body to fill the windows, which neither end can observe
	case login:
		other.fields = []string{"Authorization: NTLM alice"}
		newClient(ctx, via).do(other)
	}
	if s.earlier != nil {
		c.do(*s.earlier)
	}

	outcomes := make([]string, s.crowdSize+1)
	member := s.member
	member.Group = id
	if s.crowdSize > 0 && s.spacing == 0 {
		r.Barrier = len(outcomes)
		member.Barrier = len(outcomes)
	}
	var members sync.WaitGroup
	for i := range s.crowdSize {
		members.Go(func() { outcomes[i] = c.do(member).outcome() })
		notify.Sleep(ctx, max(s.spacing, 2*time.Millisecond)) // a burst of connections would make timers fire
		lastStart.Store(new(time.Now()))
	}
	seen := c.do(r)
	members.Wait()
	outcomes[s.crowdSize] = seen.outcome()
	slices.Sort(outcomes)
	seen[outcomesKey] = strings.Join(slices.Compact(outcomes), ", ")
	if s.protection != "" || seen["response end"] != "complete" {
		return seen
	}
	_ = cluster.Await(ctx, s.Up.duration()+5*time.Second, func() error {
		runs, record := readRecord(dir, id)
		seen["handler runs"] = strconv.Itoa(runs)
		maps.Copy(seen, record)
		if record == nil {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	return seen
}

func (o observation) outcome() string {
	return strings.TrimSpace(o["response status"] + " " + o["response end"])
}
