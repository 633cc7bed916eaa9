package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// peerClocks remembers the wall clocks of the other members. It extrapolates them on the monotonic clock, so a jump of
// this node's wall clock shows at once. The zero value is ready and safe for concurrent use.
type peerClocks struct {
	mu      sync.Mutex
	samples map[string]clockSample
}

// clockSample is what a peer's wall clock showed at a moment of this node's monotonic clock.
type clockSample struct {
	unixMs    int64 // 0: the peer does not report its time
	at        time.Time
	reachable bool // the last status request was answered
}

// offset returns how far the peer's clock is ahead of wall, which is this node's time now.
func (s clockSample) offset(wall time.Time) time.Duration {
	if s.unixMs == 0 {
		return 0
	}
	return time.UnixMilli(s.unixMs).Add(time.Since(s.at)).Sub(wall)
}

// record stores the time in the response to a request that was sent at sent. A response slower than maxRoundTrip is too
// imprecise to replace a sample.
func (c *peerClocks) record(name string, unixMs int64, sent time.Time, maxRoundTrip time.Duration) {
	roundTrip := time.Since(sent)
	c.mu.Lock()
	defer c.mu.Unlock()
	sample, known := c.samples[name]
	if !known || roundTrip <= maxRoundTrip {
		sample = clockSample{unixMs: unixMs, at: sent.Add(roundTrip / 2)}
	}
	sample.reachable = true
	if c.samples == nil {
		c.samples = map[string]clockSample{}
	}
	c.samples[name] = sample
}

func (c *peerClocks) markUnreachable(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sample, known := c.samples[name]; known {
		sample.reachable = false
		c.samples[name] = sample
	}
}

func (c *peerClocks) forget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.samples, name)
}

func (c *peerClocks) get(name string) (sample clockSample, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sample, known = c.samples[name]
	return sample, known
}

// hasJumped reports whether a peer that reports unixMs now has had its clock set since the last sample.
func (c *peerClocks) hasJumped(name string, unixMs int64) bool {
	sample, known := c.get(name)
	return known && !clocksAgree(sample.offset(time.UnixMilli(unixMs)), 0)
}

// clockVerdict is this node's opinion of the members' clocks.
type clockVerdict struct {
	skewed     map[string]time.Duration // see findSkewedClocks
	quorum     bool                     // the clocks of a majority of voters are known
	majority   bool                     // a majority of voters is trusted
	successors []string                 // other voters that are reachable and trusted
}

// allowsLeader reports whether the named node may lead.
func (v clockVerdict) allowsLeader(name string) bool { return v.quorum && v.skewed[name] == 0 }

// compareClocks compares the clocks of the reachable members. If these are no majority, which for a leader lasts only
// until the next status request, it also uses the last samples of the others.
func (n *Node) compareClocks() clockVerdict {
	var stateUnixMs int64
	n.View(func(m *fsm.Machine) { stateUnixMs = m.Now() })
	wall := n.config.Clock()
	var reachable, unreachable []clockReading
	voters := 0
	for _, server := range n.peers.servers() {
		if server.Voter {
			voters++
		}
		sample, known := n.peers.clocks.get(server.Name)
		reading := clockReading{name: server.Name, voter: server.Voter, offset: sample.offset(wall)}
		switch {
		case server.Name == n.config.Name, sample.reachable:
			reachable = append(reachable, reading)
		case known:
			unreachable = append(unreachable, reading)
		}
	}
	majority, readings := voters/2+1, reachable
	if countVoters(readings, nil) < majority {
		readings = append(readings, unreachable...)
	}
	v := clockVerdict{skewed: findSkewedClocks(readings, majority, time.UnixMilli(stateUnixMs).Sub(wall))}
	v.quorum, v.majority = countVoters(readings, nil) >= majority, countVoters(readings, v.skewed) >= majority
	for _, r := range reachable {
		if r.voter && r.name != n.config.Name && v.skewed[r.name] == 0 {
			v.successors = append(v.successors, r.name)
		}
	}
	return v
}

func countVoters(readings []clockReading, except map[string]time.Duration) (n int) {
	for _, r := range readings {
		if r.voter && except[r.name] == 0 {
			n++
		}
	}
	return n
}

// SkewedClocks returns the members, this node included, whose clocks keep them from leading. The value is how far the
// member's clock is ahead of a trusted one.
func (n *Node) SkewedClocks() map[string]time.Duration { return n.compareClocks().skewed }

// exchangeStatus sends this node's status to a member, and samples the member's clock from the response.
func (p *peers) exchangeStatus(name string, own admission.Status) (remote admission.Status, err error) {
	address, err := p.node.addresses.ServerAddr(raft.ServerID(name))
	if err != nil {
		return remote, err
	}
	sent := time.Now()
	remote, err = p.requestStatus(Member{Name: name, RaftAddress: string(address)}, own)
	if err != nil || remote.IsOtherCluster(own) {
		p.clocks.markUnreachable(name)
		return remote, err
	}
	p.clocks.record(name, remote.UnixMs, sent, max(time.Second, p.node.config.ElectionTimeout))
	return remote, nil
}

// sampleClocks samples the clocks of all other voters now. It waits for at most an election timeout.
func (p *peers) sampleClocks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, p.node.config.ElectionTimeout)
	defer cancel()
	others, _ := p.otherVoters()
	done := make(chan struct{}, len(others))
	for _, name := range others {
		p.node.background.Go(func() {
			_, _ = p.exchangeStatus(name, p.ownStatus()) // a failure marks the peer as unreachable
			done <- struct{}{}
		})
	}
	for range others {
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
	}
}
