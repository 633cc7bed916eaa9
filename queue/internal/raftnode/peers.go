package raftnode

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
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
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

const (
	// Peers are polled every statusInterval, or every admissionStatusInterval while this node is not yet
	// admitted (allowed to vote). statusPollFilter skips polls while nothing changes.
	statusInterval          = time.Second
	admissionStatusInterval = 50 * time.Millisecond
	// The membership is rechecked when peerCoordinator.recheckMembership is signaled, and otherwise every
	// membershipResyncInterval. Checks are at least minMembershipCheckInterval apart.
	minMembershipCheckInterval = 100 * time.Millisecond
	membershipResyncInterval   = time.Second
	// peerSaveInterval is how often the peer records are saved. They hold the log progress and command
	// versions that each peer has reported.
	peerSaveInterval = 5 * time.Second
	// clockSkewWarningThreshold is how far the clocks of two nodes may differ before there is a warning.
	clockSkewWarningThreshold = 2 * time.Second
	// peersFile is the file in the data directory that holds the peer records.
	peersFile = "peers"
)

// peerCoordinator exchanges status reports with the other members. It feeds them to package admission, which decides
// whether this node's data directory can be trusted enough for the node to vote, and carries out the
// resulting decisions. The membership comes from addressResolver.currentMembers.
type peerCoordinator struct {
	node       *Node
	contacts   contactTimes
	pollFilter statusPollFilter
	clocks     peerClocks
	// recheckMembership wakes watchMembership. It is sent when the membership changes, or when this node
	// rejects a leader's message.
	recheckMembership notify.Signal

	saveMu      sync.Mutex // serializes saveRecords
	mu          sync.Mutex // guards admission and lastServers
	admission   admission.Node
	lastServers []admission.Server // as of the last setMembers

	// commonKindVersions holds the kinds that all members know, each with the newest command version that all can read;
	// nil until it is first computed.
	commonKindVersions atomic.Pointer[map[string]uint8]
}

func newPeerCoordinator(n *Node) *peerCoordinator {
	p := &peerCoordinator{
		node:              n,
		recheckMembership: notify.NewSignal(),
		admission:         admission.Node{Name: n.config.Name, Dir: n.config.Dir},
	}
	raw, err := os.ReadFile(p.filePath())
	if err != nil {
		return p
	}
	// The saved records start out in FormerPeers. Each is used again once its node appears in the membership.
	if p.admission.FormerPeers, err = decodePeerRecords(raw); err != nil {
		n.log.Warn("failed to read the saved peer records; they will be rebuilt", "err", err)
	}
	return p
}

// currentServers returns all members, including this node.
func (p *peerCoordinator) currentServers() []admission.Server {
	members := p.node.addresses.currentMembers()
	servers := make([]admission.Server, len(members))
	for i, m := range members {
		servers[i] = admission.Server{Name: m.Name, Voter: m.Voter}
	}
	return servers
}

// withAdmission calls f with the admission state locked and its membership up to date. Every message from a
// leader passes through here, so this is also where a follower notices membership changes.
func (p *peerCoordinator) withAdmission(f func(adm *admission.Node)) {
	servers := p.currentServers()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(servers, p.lastServers) {
		p.recheckMembership.Send()
	}
	p.admission.Members = servers
	f(&p.admission)
}

// admissionState returns this node's admission state.
func (p *peerCoordinator) admissionState() admission.State {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.admission.State
}

func (p *peerCoordinator) setAdmissionState(s admission.State) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.admission.SetState(s)
}

// otherVoters returns the names of the other voters and the quorum size.
func (p *peerCoordinator) otherVoters() (others []string, quorumSize int) {
	p.withAdmission(func(adm *admission.Node) { others, quorumSize = adm.OtherVoters(), adm.QuorumSize() })
	return others, quorumSize
}

// setMembers updates the membership and the versions that all members can read.
func (p *peerCoordinator) setMembers(servers []admission.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastServers = servers
	p.admission.SetMembers(servers)
	p.updateCommonVersions()
}

// updateCommonVersions recomputes the versions of the kinds that all members can read. The caller holds mu.
func (p *peerCoordinator) updateCommonVersions() {
	commonKindVersions := kindVersions()
	for _, peer := range p.admission.Peers {
		if !peer.HasReported() {
			continue // adding a node that is not up yet must not take features away
		}
		commonKindVersions = commonKinds(commonKindVersions, peer.KindVersions)
	}
	p.commonKindVersions.Store(&commonKindVersions)
}

func (p *peerCoordinator) filePath() string { return filepath.Join(p.node.config.Dir, peersFile) }

// ownStatus returns the status that this node reports to its peers.
func (p *peerCoordinator) ownStatus() admission.Status {
	n := p.node
	space := n.disk.Space()
	s := admission.Status{
		ClusterID:       n.clusterID(),
		State:           p.admissionState().String(),
		DiskUsedPercent: space.UsedPercent,
		DiskLevel:       uint8(n.disk.Level()),
		UnixMs:          n.config.Clock().UnixMilli(),
		Incarnation:     n.incarnation,
		EncodingVersion: raftcmd.Version,
		KindVersions:    kindVersions(),
		History:         n.currentHistory(),
		DiskRefusal:     n.diskRefusal(),
	}
	p.mu.Lock()
	s.IsCutOff = p.admission.IsCutOff()
	p.mu.Unlock()
	s.Address, _, _ = decodeAddress(n.transport.LocalAddr())
	// r is nil until Raft is running.
	if r := n.addresses.raftInstance.Load(); r != nil {
		s.Progress = admission.Progress{Term: r.CurrentTerm(), CommitIndex: r.CommitIndex()}
		_, leader := r.LeaderWithID()
		s.KnowsLeader = leader != ""
	}
	return s
}

// handleStatusRequest records a peer's status and responds with this node's. Statuses travel in pre-vote
// messages for term 0, which Raft itself never sends, so nodes need no second protocol. The header's Addr
// field carries the status as JSON.
func (p *peerCoordinator) handleStatusRequest(req *raft.RequestPreVoteRequest) *raft.RequestPreVoteResponse {
	ownStatus := p.ownStatus()
	// Tell the requester its role, such as voter, in this node's latest membership.
	ownStatus.RequesterSuffrage = p.node.addresses.suffrageOf(string(req.ID))
	ownStatus.LeadsRecipient = p.node.leads(string(req.ID))
	var peerStatus admission.Status
	if err := json.Unmarshal(req.Addr, &peerStatus); err == nil {
		if p.checkPeer(string(req.ID), peerStatus, false) == nil && !peerStatus.IsOtherCluster(ownStatus) {
			p.contacts.recordContact(string(req.ID))
		}
		if size := peerStatus.OfferedSnapshotBytes; size > 0 {
			p.node.considerSnapshot(size)
			ownStatus.DiskRefusal = p.node.diskRefusal()
		}
		p.pollFilter.recordRequest(string(req.ID), peerStatus)
		if p.clocks.hasJumped(string(req.ID), peerStatus.UnixMs) {
			p.pollFilter.requireNextPoll(string(req.ID))
		}
		p.withAdmission(func(adm *admission.Node) {
			if peerStatus.IsOtherCluster(ownStatus) && peerStatus.Address != "" && adm.IsOnlyMember() {
				// This node is a cluster of one, yet a node of another cluster polls it as a member. It may
				// have lost its directory and bootstrapped a new cluster by mistake. The other cluster's
				// leader sends it no Raft messages that would reveal this. So record the peer as if the gate
				// (the filter for Raft messages) had rejected it as a leader, which makes queryRejectedLeader
				// ask the peer whether this node belongs to its cluster.
				p.node.gate.nodeToQuery.Store(&Member{Name: string(req.ID), RaftAddress: peerStatus.Address})
				p.recheckMembership.Send()
			}
			// Tell the requester which term and commit index it had reported before its last restart, so that
			// it can detect that it has lost data.
			ownStatus.RequesterProgress = adm.HandleStatusRequest(string(req.ID), ownStatus, peerStatus)
			p.updateCommonVersions()
		})
	}
	header := p.node.gate.rpcHeader()
	header.Addr, _ = json.Marshal(ownStatus) // cannot fail with these fields
	return &raft.RequestPreVoteResponse{RPCHeader: header, Term: ownStatus.Term}
}

// watchMembership keeps one polling goroutine running for each other member, until ctx is done.
func (p *peerCoordinator) watchMembership(ctx context.Context) {
	pollers := map[string]context.CancelFunc{}
	var wg sync.WaitGroup
	defer wg.Wait()
	// On a leader, Raft emits an observation for each added or removed member. Only the wake-up is needed, so
	// the observer has no channel, does not block, and its filter drops every observation.
	observer := raft.NewObserver(nil, false, func(*raft.Observation) bool {
		p.recheckMembership.Send()
		return false
	})
	p.node.raft.RegisterObserver(observer)
	defer p.node.raft.DeregisterObserver(observer)
	runOnSignal(ctx, p.recheckMembership, p.node.config.membershipResyncInterval, func() (checkAgain bool) {
		servers := p.currentServers()
		p.setMembers(servers)
		for name, cancel := range pollers {
			if !slices.ContainsFunc(servers, func(s admission.Server) bool { return s.Name == name }) {
				cancel()
				delete(pollers, name)
				p.contacts.untrack(name)
				p.clocks.remove(name)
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
		return retry || p.admissionState() != admission.Admitted
	})
}

// runOnSignal calls check until ctx is done: immediately, after each signal on wake, and about every
// idleInterval. Calls start at least minMembershipCheckInterval apart. If check returns true, it is called
// again after that minimum.
func runOnSignal(ctx context.Context, wake notify.Signal, idleInterval time.Duration, check func() (checkAgain bool)) {
	idle := time.NewTimer(idleInterval)
	defer idle.Stop()
	for {
		earliestNextAt := time.Now().Add(minMembershipCheckInterval)
		if checkAgain := check(); !checkAgain {
			idle.Reset(time.Until(notify.AlignedDeadline(idleInterval)))
			select {
			case <-wake:
			case <-idle.C:
			case <-ctx.Done():
			}
		}
		if !notify.Sleep(ctx, time.Until(earliestNextAt)) || ctx.Err() != nil {
			return
		}
	}
}

// queryRejectedLeader asks a leader whose messages this node rejects for its cluster ID and for this node's
// role in that cluster. It returns true if the request failed and should be retried.
func (p *peerCoordinator) queryRejectedLeader() (retry bool) {
	leader := p.node.gate.nodeToQuery.Load()
	if leader == nil {
		return false
	}
	mustQuery := false
	p.withAdmission(func(adm *admission.Node) { mustQuery = adm.MustQueryLeader(leader.Name) })
	if !mustQuery {
		return false
	}
	ownStatus := p.ownStatus()
	peerStatus, err := p.requestStatus(*leader, ownStatus)
	if err != nil {
		p.node.log.Debug("status request to the leader failed", "peer", leader.Name, "err", err)
		return true
	}
	p.node.gate.nodeToQuery.CompareAndSwap(leader, nil) // until the next rejected message
	var nextState admission.State
	p.withAdmission(func(adm *admission.Node) {
		nextState, err = adm.HandleLeaderStatus(leader.Name, ownStatus, peerStatus)
		if nextState == adm.State {
			// Zero stands for "no change" here, so that a node that is already NewlyAdded does not join
			// again.
			nextState = 0
		}
	})
	if err == nil && nextState == admission.NewlyAdded {
		p.node.log.Info("added to a cluster; data will be copied from the leader",
			"leader", leader.Name, "cluster", peerStatus.ClusterID)
		err = p.node.joinCluster(peerStatus.ClusterID)
	}
	if err != nil {
		p.node.fail(err)
	}
	return false
}

// pollPeer polls one peer's status until ctx is done.
func (p *peerCoordinator) pollPeer(ctx context.Context, name string) {
	for hasWarned := false; ; {
		switch err := p.pollPeerOnce(name); {
		case err == nil, ctx.Err() != nil:
			hasWarned = false
		case errors.Is(err, errWrongNode) && !hasWarned:
			hasWarned = true
			p.node.log.Warn("member counts as down until its address is right; if this lasts, check DNS, QUEUE_MEMBERS "+
				"and the data directories", "peer", name, "err", err)
		default:
			p.node.log.Debug("status request failed", "peer", name, "err", err)
		}
		delay := time.Until(notify.AlignedDeadline(statusInterval))
		// A node that waits to be added is admitted by the leader, not by its peers, so it need not poll
		// faster.
		if state := p.admissionState(); state != admission.Admitted && state != admission.AwaitingAdd {
			delay = admissionStatusInterval
		}
		if !notify.Sleep(ctx, delay) {
			return
		}
	}
}

func (p *peerCoordinator) pollPeerOnce(name string) error {
	ownStatus := p.ownStatus()
	if p.pollFilter.trySkip(p.node.config.Name, name, time.Now(), ownStatus) {
		return nil
	}
	sentAt := p.node.config.Clock()
	// exchangeStatus requests the member's status, and also samples its clock from the response.
	peerStatus, err := p.exchangeStatus(name, ownStatus)
	if err != nil {
		p.withAdmission(func(adm *admission.Node) { adm.HandleStatusFailure(name) })
		return err
	}
	roundTrip := p.node.config.Clock().Sub(sentAt)
	if err := p.checkPeer(name, peerStatus, true); err != nil {
		return err
	}
	var isNewlyForeign, isNewlySkewed bool
	var skew time.Duration
	p.withAdmission(func(adm *admission.Node) {
		// isNewlyForeign is true the first time that the member reports another cluster's ID.
		isNewlyForeign, err = adm.HandleStatusResponse(name, ownStatus, peerStatus)
		if err != nil || peerStatus.IsOtherCluster(ownStatus) {
			return
		}
		p.updateCommonVersions()
		p.contacts.recordContact(name)
		p.pollFilter.recordResponse(name, time.Now(), ownStatus, peerStatus)
		if peer := adm.Peers[name]; peer != nil && peerStatus.UnixMs != 0 {
			skew = time.UnixMilli(peerStatus.UnixMs).Sub(sentAt.Add(roundTrip / 2))
			wasSkewed := peer.IsClockSkewed
			peer.ClockSkew, peer.IsClockSkewed = skew, skew.Abs() > clockSkewWarningThreshold+roundTrip/2
			isNewlySkewed = peer.IsClockSkewed && !wasSkewed
		}
	})
	switch {
	case err != nil:
		p.node.fail(err)
	case isNewlyForeign:
		p.node.log.Error(
			"member belongs to another cluster and is ignored: check which of the two nodes has the wrong data directory",
			"peer", name, "cluster", ownStatus.ClusterID, "says", peerStatus.ClusterID)
	case isNewlySkewed:
		p.node.log.Warn(
			"clocks of two nodes differ: synchronize them. A node whose clock is too far from the others' cannot be leader",
			"peer", name, "skew", skew.String(), "tolerance", clockTolerance.String())
	}
	return nil
}

// countOtherVoters returns the number of other members that are voters in the Raft configuration, admitted or
// not, and for which match returns true.
func (p *peerCoordinator) countOtherVoters(match func(*admission.Peer) bool) (n int) {
	p.withAdmission(func(adm *admission.Node) { n = adm.CountOtherVoters(match) })
	return n
}

// votersWithSpace returns the other voters whose clock and disk allowed them to lead at their last report, the one
// with the lowest disk usage first. They may be down.
func (p *peerCoordinator) votersWithSpace() (names []string) {
	skewedClocks := p.node.SkewedClocks()
	p.withAdmission(func(adm *admission.Node) {
		for _, voter := range adm.OtherVoters() {
			if skewedClocks[voter] != 0 {
				continue
			}
			peer := adm.Peers[voter]
			if peer != nil && peer.HasResponded && !peer.HasOtherHistory &&
				peer.LastStatus.State == admission.Admitted.String() &&
				disk.Level(peer.LastStatus.DiskLevel) < disk.LevelTransferLeadership {
				names = append(names, voter)
			}
		}
		slices.SortStableFunc(names, func(a, b string) int {
			return cmp.Compare(adm.Peers[a].LastStatus.DiskUsedPercent, adm.Peers[b].LastStatus.DiskUsedPercent)
		})
	})
	return names
}

// savePeriodically saves the peer records, the cluster ID and the history until ctx is done.
func (p *peerCoordinator) savePeriodically(ctx context.Context) {
	tick := notify.NewTicker(peerSaveInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		p.saveRecords()
		p.node.recordClusterID()
		p.node.saveHistory()
	}
}

// saveRecords writes the peer records to peersFile if they have changed.
func (p *peerCoordinator) saveRecords() {
	p.saveMu.Lock()
	defer p.saveMu.Unlock()
	p.mu.Lock()
	changed, records := p.admission.HasUnsavedRecords, p.admission.PeerRecords()
	p.admission.HasUnsavedRecords = false
	p.mu.Unlock()
	if !changed {
		return
	}
	raw, err := encodePeerRecords(records)
	if err == nil {
		err = disk.ReplaceFile(p.filePath(), raw)
	}
	if err != nil {
		p.node.log.Warn("failed to save the peer records", "err", err)
	}
}

// ClockSkews returns, for each peer that has responded, how far its clock is ahead of this node's.
func (n *Node) ClockSkews() map[string]time.Duration {
	n.peerCoordinator.mu.Lock()
	defer n.peerCoordinator.mu.Unlock()
	skews := map[string]time.Duration{}
	for name, peer := range n.peerCoordinator.admission.Peers {
		if peer.HasResponded {
			skews[name] = peer.ClockSkew
		}
	}
	return skews
}

// clusterID returns the ID of the cluster, which the state machine calls the installation ID. If the state
// machine has none yet, it returns the ID from the data directory's identity file, which names the
// directory's node and cluster.
func (n *Node) clusterID() (id string) {
	n.View(func(m *fsm.Machine) { id = m.InstallationID() })
	if id == "" {
		id = n.identity.Load().ClusterID
	}
	return id
}
