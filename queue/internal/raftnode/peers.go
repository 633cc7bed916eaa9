package raftnode

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/notify"
)

const (
	// Peers are polled every statusInterval, or every admissionStatusInterval while this node is waiting for
	// admission. See also statusPollFilter.
	statusInterval          = time.Second
	admissionStatusInterval = 50 * time.Millisecond
	// The membership is rechecked on demand, at most every membershipMinInterval and at least every
	// membershipResyncInterval.
	membershipMinInterval    = 100 * time.Millisecond
	membershipResyncInterval = time.Second
	// peerSaveInterval is how often the peer records are saved.
	peerSaveInterval = 5 * time.Second
	// maxSkew is how far the clocks of two nodes may differ before there is a warning.
	maxSkew = 2 * time.Second
	// peersFile is the file in the data directory that holds the peer records.
	peersFile = "peers"
)

// peers exchanges status reports with the other members. It feeds them to package admission and carries out
// the resulting decisions. The membership comes from addressResolver.currentMembers.
type peers struct {
	node       *Node
	contacts   contactTimes
	pollFilter statusPollFilter
	clocks     peerClocks
	recheck    notify.Signal // wakes watchMembership after a membership change or a rejected leader

	mu          sync.Mutex // guards admission and lastServers
	admission   admission.Node
	lastServers []admission.Server // as of the last setMembers

	// encoding is the newest command encoding that all members can read; 0 until it is first computed.
	encoding atomic.Uint32
	// kinds holds the kinds that all members know, with their common versions; nil until it is first
	// computed.
	kinds atomic.Pointer[map[string]uint8]
}

// oldestEncoding is assumed for a node that has not reported its encoding.
const oldestEncoding = raftcmd.VersionCallers - 1

func newPeers(n *Node) *peers {
	p := &peers{node: n, recheck: notify.New(), admission: admission.Node{Name: n.config.Name, Dir: n.config.Dir}}
	raw, err := os.ReadFile(p.filePath())
	if err != nil {
		return p
	}
	if err := json.Unmarshal(raw, &p.admission.FormerPeers); err != nil {
		n.log.Warn("failed to read the saved peer records; they will be rebuilt", "err", err)
	}
	return p
}

// servers returns all members, including this node.
func (p *peers) servers() []admission.Server {
	members := p.node.addresses.currentMembers()
	seats := make([]admission.Server, len(members))
	for i, m := range members {
		seats[i] = admission.Server{Name: m.Name, Voter: m.Voter}
	}
	return seats
}

// withAdmission calls f with the admission state locked and its membership up to date. Every message from a
// leader passes through here, so this is also where a follower notices membership changes.
func (p *peers) withAdmission(f func(rules *admission.Node)) {
	servers := p.servers()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(servers, p.lastServers) {
		p.recheck.Send()
	}
	p.admission.Members = servers
	f(&p.admission)
}

// state returns this node's admission state.
func (p *peers) state() admission.State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.admission.State
}

func (p *peers) setState(s admission.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.admission.SetState(s)
}

// otherVoters returns the names of the other voters and the quorum size.
func (p *peers) otherVoters() (others []string, majority int) {
	p.withAdmission(func(rules *admission.Node) { others, majority = rules.OtherVoters(), rules.Majority() })
	return others, majority
}

// setMembers updates the membership and the versions that all members can read.
func (p *peers) setMembers(servers []admission.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastServers = servers
	p.admission.SetMembers(servers)
	p.updateCommonVersions()
}

// updateCommonVersions recomputes the encoding and kinds that all members can read. The caller holds mu.
func (p *peers) updateCommonVersions() {
	all, allKinds := byte(raftcmd.Version), kindVersions()
	for _, other := range p.admission.Peers {
		all = min(all, max(other.Encoding, oldestEncoding))
		allKinds = commonKinds(allKinds, other.Kinds)
	}
	p.encoding.Store(uint32(all))
	p.kinds.Store(&allKinds)
}

// Encoding returns the newest command encoding that every member can read. For a member that is down, its
// last report counts. An entry in a newer encoding would stop the members that cannot read it.
func (n *Node) Encoding() byte { return max(byte(n.peers.encoding.Load()), oldestEncoding) }

func (p *peers) filePath() string { return filepath.Join(p.node.config.Dir, peersFile) }

// ownStatus returns the status that this node reports to its peers.
func (p *peers) ownStatus() admission.Status {
	n := p.node
	space := n.disk.Space()
	s := admission.Status{
		Cluster: n.clusterID(), State: p.state().String(), DiskPercent: space.Used, DiskLevel: uint8(n.disk.Level()),
		UnixMs: n.config.Clock().UnixMilli(), Incarnation: n.incarnation, Encoding: raftcmd.Version, Kinds: kindVersions(),
	}
	s.Address, _, _ = decodeAddress(n.transport.LocalAddr())
	if r := n.addresses.raft.Load(); r != nil {
		s.Progress = admission.Progress{Term: r.CurrentTerm(), Commit: r.CommitIndex()}
	}
	return s
}

// handleStatusRequest records a peer's status and responds with this node's. Statuses travel in pre-vote
// messages for term 0, which Raft itself never sends, so nodes need no second protocol.
func (p *peers) handleStatusRequest(req *raft.RequestPreVoteRequest) *raft.RequestPreVoteResponse {
	own := p.ownStatus()
	own.RequesterSuffrage = p.node.addresses.suffrageOf(string(req.ID))
	var remote admission.Status
	if err := json.Unmarshal(req.Addr, &remote); err == nil {
		if !remote.IsOtherCluster(own) {
			p.contacts.touch(string(req.ID))
		}
		p.pollFilter.recordRequest(string(req.ID), remote)
		if p.clocks.hasJumped(string(req.ID), remote.UnixMs) {
			p.pollFilter.reset(string(req.ID))
		}
		p.withAdmission(func(rules *admission.Node) {
			if remote.IsOtherCluster(own) && remote.Address != "" && rules.IsAlone() {
				// The peer's cluster may already treat this node as foreign, and then its leader sends
				// nothing. Query the peer instead.
				p.node.gate.rejectedLeader.Store(&Member{Name: string(req.ID), RaftAddress: remote.Address})
				p.recheck.Send()
			}
			own.RequesterProgress = rules.HandleStatusRequest(string(req.ID), own, remote)
			p.updateCommonVersions()
		})
	}
	header := p.node.gate.rpcHeader()
	header.Addr, _ = json.Marshal(own) // cannot fail with these fields
	return &raft.RequestPreVoteResponse{RPCHeader: header, Term: own.Term}
}

// watchMembership keeps one polling goroutine running for each other member, until ctx is done.
func (p *peers) watchMembership(ctx context.Context) {
	pollers := map[string]context.CancelFunc{}
	var wg sync.WaitGroup
	defer wg.Wait()
	// On a leader, Raft emits an observation for each added or removed member. Only the wake-up is needed.
	observer := raft.NewObserver(nil, false, func(*raft.Observation) bool {
		p.recheck.Send()
		return false
	})
	p.node.raft.RegisterObserver(observer)
	defer p.node.raft.DeregisterObserver(observer)
	runOnSignal(ctx, p.recheck, p.node.config.membershipResync, func() (soon bool) {
		servers := p.servers()
		p.setMembers(servers)
		for name, cancel := range pollers {
			if !slices.ContainsFunc(servers, func(s admission.Server) bool { return s.Name == name }) {
				cancel()
				delete(pollers, name)
				p.contacts.forget(name)
				p.clocks.forget(name)
			}
		}
		for _, s := range servers {
			if pollers[s.Name] == nil && s.Name != p.node.config.Name {
				pollCtx, cancel := context.WithCancel(ctx)
				pollers[s.Name] = cancel
				p.contacts.track(s.Name)
				wg.Go(func() {
					defer cancel()
					p.pollPeer(pollCtx, s.Name)
				})
			}
		}
		retry := p.queryRejectedLeader()
		return retry || p.state() != admission.Member
	})
}

// runOnSignal calls check until ctx is done: immediately, after each signal on wake, and at aligned ticks of
// idleInterval. Calls start at least membershipMinInterval apart. If check returns true, it is called again
// after that minimum.
func runOnSignal(ctx context.Context, wake notify.Signal, idleInterval time.Duration, check func() (soon bool)) {
	idle := time.NewTimer(idleInterval)
	defer idle.Stop()
	for {
		earliest := time.Now().Add(membershipMinInterval)
		if soon := check(); !soon {
			idle.Reset(time.Until(notify.AlignedDeadline(idleInterval)))
			select {
			case <-wake:
			case <-idle.C:
			case <-ctx.Done():
			}
		}
		if !notify.Pause(ctx, time.Until(earliest)) || ctx.Err() != nil {
			return
		}
	}
}

// queryRejectedLeader asks a leader whose messages this node rejects for its cluster ID and for this node's
// role in that cluster. It returns true if the request failed and should be retried.
func (p *peers) queryRejectedLeader() (retry bool) {
	leader := p.node.gate.rejectedLeader.Load()
	if leader == nil {
		return false
	}
	mustQuery := false
	p.withAdmission(func(rules *admission.Node) { mustQuery = rules.MustQueryLeader(leader.Name) })
	if !mustQuery {
		return false
	}
	own := p.ownStatus()
	remote, err := p.requestStatus(*leader, own)
	if err != nil {
		p.node.log.Debug("status request to the leader failed", "peer", leader.Name, "err", err)
		return true
	}
	p.node.gate.rejectedLeader.CompareAndSwap(leader, nil) // until the next rejected message
	var next admission.State
	p.withAdmission(func(rules *admission.Node) {
		next, err = rules.HandleLeaderStatus(leader.Name, own, remote)
		if next == rules.State {
			next = 0
		}
	})
	if err == nil && next == admission.New {
		p.node.log.Info("added to a cluster; the leader will fill the data directory",
			"leader", leader.Name, "cluster", remote.Cluster)
		err = p.node.joinCluster(remote.Cluster)
	}
	if err != nil {
		p.node.fail(err)
	}
	return false
}

// pollPeer polls one peer's status until ctx is done.
func (p *peers) pollPeer(ctx context.Context, name string) {
	for {
		if err := p.pollPeerOnce(name); err != nil && ctx.Err() == nil {
			p.node.log.Debug("status request failed", "peer", name, "err", err)
		}
		pause := time.Until(notify.AlignedDeadline(statusInterval))
		// A Waiting node depends only on the leader, so it need not poll faster.
		if state := p.state(); state != admission.Member && state != admission.Waiting {
			pause = admissionStatusInterval
		}
		if !notify.Pause(ctx, pause) {
			return
		}
	}
}

// requestStatus sends own to m, which need not be a known member, and returns m's status.
func (p *peers) requestStatus(m Member, own admission.Status) (remote admission.Status, err error) {
	header := p.node.gate.rpcHeader()
	header.Addr, _ = json.Marshal(own) // cannot fail with these fields
	var response raft.RequestPreVoteResponse
	err = p.node.transport.NetworkTransport.RequestPreVote(raft.ServerID(m.Name), raft.ServerAddress(m.RaftAddress),
		&raft.RequestPreVoteRequest{RPCHeader: header}, &response)
	if err != nil {
		return remote, err // the library adds context
	}
	if err := json.Unmarshal(response.Addr, &remote); err != nil {
		return remote, fmt.Errorf("decoding the status response: %w", err)
	}
	return remote, nil
}

func (p *peers) pollPeerOnce(name string) error {
	own := p.ownStatus()
	if p.pollFilter.canSkip(p.node.config.Name, name, time.Now(), own) {
		return nil
	}
	began := p.node.config.Clock()
	remote, err := p.exchangeStatus(name, own)
	if err != nil {
		return err
	}
	took := p.node.config.Clock().Sub(began)
	var foreign, skewed bool
	var skew time.Duration
	p.withAdmission(func(rules *admission.Node) {
		foreign, err = rules.HandleStatusResponse(name, own, remote)
		if err != nil || remote.IsOtherCluster(own) {
			return
		}
		p.updateCommonVersions()
		p.contacts.touch(name)
		p.pollFilter.recordResponse(name, time.Now(), own, remote)
		if other := rules.Peers[name]; other != nil && remote.UnixMs != 0 {
			skew = time.UnixMilli(remote.UnixMs).Sub(began.Add(took / 2))
			was := other.Skewed
			other.Skew, other.Skewed = skew, skew.Abs() > maxSkew+took/2
			skewed = other.Skewed && !was
		}
	})
	switch {
	case err != nil:
		p.node.fail(err)
	case foreign:
		p.node.log.Error(
			"member belongs to another cluster and is ignored: restore its own data directory, or have it rejoin",
			"peer", name, "cluster", own.Cluster, "says", remote.Cluster)
	case skewed:
		p.node.log.Warn(
			"clocks of two nodes differ: synchronize them. A node whose clock is too far from the others' does not lead",
			"peer", name, "skew", skew.String(), "tolerance", clockTolerance.String())
	}
	return nil
}

// countVoters returns the number of other voters for which match returns true.
func (p *peers) countVoters(match func(*admission.Peer) bool) (n int) {
	p.withAdmission(func(rules *admission.Node) { n = rules.CountVoters(match) })
	return n
}

// hasVoterWithSpace reports whether another voter is a candidate for leadership; see voterWithMostSpace.
func (p *peers) hasVoterWithSpace() bool { return p.voterWithMostSpace() != "" }

// voterWithMostSpace returns the other voter with the lowest disk usage among those whose clock allows them
// to lead. It returns "" if none is below the level at which leadership is transferred.
func (p *peers) voterWithMostSpace() (name string) {
	best, skewed := 101.0, p.node.SkewedClocks()
	p.withAdmission(func(rules *admission.Node) {
		for _, voter := range rules.OtherVoters() {
			if skewed[voter] != 0 {
				continue
			}
			other := rules.Peers[voter]
			if other != nil && other.Responded && other.LastStatus.State == admission.Member.String() &&
				disk.Level(other.LastStatus.DiskLevel) < disk.HandOver && other.LastStatus.DiskPercent < best {
				name, best = voter, other.LastStatus.DiskPercent
			}
		}
	})
	return name
}

// lacksQuorumBelow reports whether so many other voters have reached this disk level that no majority is
// below it. It assumes that this node is below the level, so callers check the local disk first.
func (p *peers) lacksQuorumBelow(level disk.Level) bool {
	others, majority := p.otherVoters()
	full := p.countVoters(func(o *admission.Peer) bool {
		return o.Responded && disk.Level(o.LastStatus.DiskLevel) >= level
	})
	return len(others)+1-full < majority
}

// savePeriodically saves the peer records and the cluster ID until ctx is done.
func (p *peers) savePeriodically(ctx context.Context) {
	tick := notify.NewTicker(peerSaveInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if p.node.disk.Level() < disk.Halted {
			p.saveRecords()
			p.node.recordClusterID()
		}
	}
}

func (p *peers) saveRecords() {
	p.mu.Lock()
	changed, records := p.admission.Dirty, p.admission.PeerRecords()
	p.admission.Dirty = false
	p.mu.Unlock()
	if !changed {
		return
	}
	raw, err := json.Marshal(records)
	if err == nil {
		err = disk.ReplaceFile(p.filePath(), raw)
	}
	if err != nil {
		p.node.log.Warn("failed to save the peer records", "err", err)
	}
}

// Skews returns, for each peer that has responded, how far its clock is ahead of this node's.
func (n *Node) Skews() map[string]time.Duration {
	n.peers.mu.Lock()
	defer n.peers.mu.Unlock()
	skews := map[string]time.Duration{}
	for name, other := range n.peers.admission.Peers {
		if other.Responded {
			skews[name] = other.Skew
		}
	}
	return skews
}

// clusterID returns the installation ID from the state machine, or else from the identity file.
func (n *Node) clusterID() (id string) {
	n.View(func(m *fsm.Machine) { id = m.Installation() })
	if id == "" {
		id = n.identity.Load().Cluster
	}
	return id
}
