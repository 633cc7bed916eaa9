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
	samples map[string]clockSample // by member name
}

// clockSample is what a peer's wall clock showed at a moment of this node's monotonic clock.
type clockSample struct {
	unixMs    int64 // 0 if the peer does not report its time
	sampledAt time.Time
	reachable bool // the last status request was answered
}

// offset returns how far the peer's clock is ahead of wallNow, this node's current time.
func (s clockSample) offset(wallNow time.Time) time.Duration {
	if s.unixMs == 0 {
		return 0
	}
	return time.UnixMilli(s.unixMs).Add(time.Since(s.sampledAt)).Sub(wallNow)
}

// record stores unixMs, the time that a peer reported in response to a request sent at sentAt. A response
// slower than maxRoundTrip is too imprecise to replace a sample.
func (c *peerClocks) record(name string, unixMs int64, sentAt time.Time, maxRoundTrip time.Duration) {
	roundTrip := time.Since(sentAt)
	c.mu.Lock()
	defer c.mu.Unlock()
	sample, hasSample := c.samples[name]
	if !hasSample || roundTrip <= maxRoundTrip {
		sample = clockSample{unixMs: unixMs, sampledAt: sentAt.Add(roundTrip / 2)}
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
	if sample, hasSample := c.samples[name]; hasSample {
		sample.reachable = false
		c.samples[name] = sample
	}
}

func (c *peerClocks) remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.samples, name)
}

func (c *peerClocks) get(name string) (sample clockSample, hasSample bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sample, hasSample = c.samples[name]
	return sample, hasSample
}

// hasJumped reports whether a peer's clock has jumped since the last sample: unixMs, the time that it reports
// now, differs from the extrapolated sample by more than clockTolerance.
func (c *peerClocks) hasJumped(name string, unixMs int64) bool {
	sample, hasSample := c.get(name)
	return hasSample && !clocksAgree(sample.offset(time.UnixMilli(unixMs)), 0)
}

// clockVerdict says which members' clocks this node trusts. A clock is trusted if it agrees with a majority
// of voters, or with the reference clock, which findSkewedClocks picks among the voters even if no majority
// agrees. Only a node with a trusted clock may lead.
type clockVerdict struct {
	// untrustedOffsets holds, for each untrusted member, how far its clock is ahead of the reference clock
	// (negative if it is behind).
	untrustedOffsets   map[string]time.Duration
	hasQuorumOfSamples bool     // the clocks of a majority of voters are known
	hasTrustedMajority bool     // a majority of voters is trusted
	eligibleSuccessors []string // other voters that are reachable and trusted
}

// allowsLeader reports whether the named node may lead.
func (v clockVerdict) allowsLeader(name string) bool {
	return v.hasQuorumOfSamples && v.untrustedOffsets[name] == 0
}

// compareClocks compares the clocks of the reachable members. If they include no majority of voters, it also
// uses the last samples of the unreachable members. A leader relies on such old samples only briefly: it is
// in contact with a majority, so its next status requests will succeed.
func (n *Node) compareClocks() clockVerdict {
	// The replicated state's time, which is that of the latest log entry.
	var stateUnixMs int64
	n.View(func(m *fsm.Machine) { stateUnixMs = m.NowUnixMs() })
	wallNow := n.config.Clock()
	var reachable, unreachable []clockReading
	voterCount := 0
	for _, server := range n.peerCoordinator.currentServers() {
		if server.Voter {
			voterCount++
		}
		sample, hasSample := n.peerCoordinator.clocks.get(server.Name)
		reading := clockReading{name: server.Name, isVoter: server.Voter, offset: sample.offset(wallNow)}
		switch {
		case server.Name == n.config.Name, sample.reachable:
			reachable = append(reachable, reading)
		case hasSample:
			unreachable = append(unreachable, reading)
		}
	}
	quorumSize, readings := voterCount/2+1, reachable
	if countVoters(readings, nil) < quorumSize {
		readings = append(readings, unreachable...)
	}
	v := clockVerdict{untrustedOffsets: findSkewedClocks(readings, quorumSize, time.UnixMilli(stateUnixMs).Sub(wallNow))}
	v.hasQuorumOfSamples = countVoters(readings, nil) >= quorumSize
	v.hasTrustedMajority = countVoters(readings, v.untrustedOffsets) >= quorumSize
	for _, r := range reachable {
		if r.isVoter && r.name != n.config.Name && v.untrustedOffsets[r.name] == 0 {
			v.eligibleSuccessors = append(v.eligibleSuccessors, r.name)
		}
	}
	return v
}

// countVoters returns the number of voters among readings, leaving out those named in excluded, which may be
// nil.
func countVoters(readings []clockReading, excluded map[string]time.Duration) (n int) {
	for _, r := range readings {
		if r.isVoter && excluded[r.name] == 0 {
			n++
		}
	}
	return n
}

// SkewedClocks returns the members, this node included, whose clocks keep them from leading. The value is how far the
// member's clock is ahead of the reference clock (see findSkewedClocks).
func (n *Node) SkewedClocks() map[string]time.Duration { return n.compareClocks().untrustedOffsets }

// exchangeStatus sends this node's status to a member, and samples the member's clock from the response.
func (p *peerCoordinator) exchangeStatus(
	name string, ownStatus admission.Status,
) (peerStatus admission.Status, err error) {
	address, err := p.node.addresses.addressOf(raft.ServerID(name))
	if err != nil {
		return peerStatus, err
	}
	sentAt := time.Now()
	peerStatus, err = p.requestStatus(Member{Name: name, RaftAddress: string(address)}, ownStatus)
	if err != nil || peerStatus.IsOtherCluster(ownStatus) {
		p.clocks.markUnreachable(name)
		return peerStatus, err
	}
	p.clocks.record(name, peerStatus.UnixMs, sentAt, max(time.Second, p.node.config.ElectionTimeout))
	return peerStatus, nil
}

// sampleClocks samples the clocks of all other voters now. It waits for at most an election timeout.
func (p *peerCoordinator) sampleClocks(ctx context.Context) {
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
