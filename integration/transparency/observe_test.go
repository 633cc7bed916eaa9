package transparency

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// outcomesKey holds the different ways in which the exchange and its crowd ended, such as "200 complete".
const outcomesKey = "outcomes"

var lastID atomic.Int64

func newID() string { return strconv.FormatInt(lastID.Add(1), 10) }

// A trial is one of the two runs of a scenario.
type trial struct {
	scenario
	via route
	*fixture
	id       string // names the application's record
	watchdog *watchdog
	events
}

// observe runs the scenario, and returns what both ends saw.
func (s trial) observe(ctx context.Context) observation {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.onPause()
	c := newClient(ctx, s.via)
	s.addNeighbour(c)
	if s.before != nil {
		s.before(c)
		s.watchdog.noteProgress()
	}
	r := s.request
	r.ID = s.id
	r.Group = s.id
	r.Up.onProgress = s.watchdog.noteProgress
	r.Down.onProgress = s.watchdog.noteProgress
	r.onSent = func() {
		s.watchdog.noteProgress()
		s.onWaiting()
		if s.overlaps() {
			time.AfterFunc(s.hold, func() { s.openGate(s.id + "-end") })
		}
		if s.pauses() {
			s.onPause()
		}
	}
	others := make([]observation, s.crowdSize)
	member := s.member
	member.Group = s.id
	member.Down.onProgress = s.watchdog.noteProgress
	if s.overlaps() {
		r.Gate = s.id + "-end"
	}
	if s.spacing > 0 {
		member.Gate = r.Gate
	}
	if s.crowdSize > 0 && s.spacing == 0 {
		r.Barrier = s.crowdSize + 1
		member.Barrier = r.Barrier
	}
	members := s.startCrowd(c, member, others)
	seen := c.do(r)
	members.Wait()
	isShort := !strings.HasPrefix(seen["response body"], fmt.Sprint(r.Down.length(), " bytes"))
	if s.stop != "" && isShort && seen.outcome() == "200 complete" {
		seen["response end"] = "ended early"
	}
	outcomes := []string{seen.outcome()}
	for _, o := range others {
		outcomes = append(outcomes, o.outcome())
		if seen[errorKey] == "" && o[errorKey] != "" {
			seen[errorKey] = "in the crowd: " + o[errorKey]
		}
	}
	slices.Sort(outcomes)
	seen[outcomesKey] = strings.Join(slices.Compact(outcomes), ", ")
	if s.protection != "" || seen["response end"] != "complete" {
		return seen
	}
	_ = cluster.Await(ctx, s.Up.duration()+5*time.Second, func() error {
		runs, record := readRecord(s.dir, s.id)
		seen["handler runs"] = strconv.Itoa(runs)
		maps.Copy(seen, record)
		if record == nil {
			return harness.ErrConditionNotMet
		}
		return nil
	})
	return seen
}

// startCrowd returns when a member has been sent for each element of seen, which receives what that member sees.
func (s trial) startCrowd(c *client, member request, seen []observation) *sync.WaitGroup {
	maxConnecting := 64
	if c.tls != nil {
		maxConnecting = 4 // on a busy machine, a burst of handshakes would meet the edge's timeout
	}
	connecting := make(chan struct{}, maxConnecting)
	member.onSent = func() {
		s.watchdog.noteProgress()
		<-connecting
	}
	var members sync.WaitGroup
	for i := range seen {
		connecting <- struct{}{}
		members.Go(func() {
			seen[i] = c.do(member)
			s.watchdog.noteProgress()
		})
		if s.spacing > 0 {
			notify.Sleep(c.ctx, s.spacing)
		}
	}
	for range maxConnecting {
		connecting <- struct{}{}
	}
	return &members
}

// overlaps reports whether a crowd stays open until all of it has been sent.
func (s scenario) overlaps() bool { return s.hold > 0 && s.stop == "" }

// addNeighbour starts what comes before the scenario's request.
func (s trial) addNeighbour(c *client) {
	other := request{plan: plan{Group: newID()}, grpc: s.grpc}
	switch s.neighbour {
	case stalled:
		other.Up = bodyOf(windowBulkBytes)
		if c.http2 {
			other.Up = bodyOf(bulkBytes) // it must also fill the socket to the replica
		}
		other.Up.ReadPause = time.Hour
		other.onSent = s.onPause
		go c.do(other)
		notify.Sleep(c.ctx, time.Second) // for its body to fill the windows, which neither end can observe
	case login:
		other.fields = []string{"Authorization: NTLM alice"}
		other.onSent = s.onWaiting
		newClient(c.ctx, s.via).do(other)
	}
}

func (o observation) outcome() string {
	return strings.TrimSpace(o["response status"] + " " + o["response end"])
}
