package raftnode

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
)

// historyTracker maintains the outline of the log by which nodes compare their histories.
type historyTracker struct {
	mu      sync.Mutex // guards current
	current admission.History

	saveMu sync.Mutex       // serializes saveHistory
	saved  []admission.Span // what saveHistory last wrote
}

func spanAt(index, term uint64) admission.Span {
	return admission.Span{Term: term, First: index, Last: index}
}

// append records entries that were written to the log, where they may have replaced others.
func (t *historyTracker) append(entries ...*raft.Log) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, entry := range entries {
		if entry.Index <= t.current.LastSpan().Last {
			t.current = t.current.UpTo(entry.Index - 1)
		}
		span := spanAt(entry.Index, entry.Term)
		if entry.Type == raft.LogNoop && !entry.AppendedAt.IsZero() { // a leader begins its term with a no-op
			span.ElectedAt = entry.AppendedAt.UnixMicro()
		}
		t.current.Append(span)
	}
}

// resetToSnapshot records that the leader's snapshot has replaced the log.
func (t *historyTracker) resetToSnapshot(index, term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current = admission.History{Spans: []admission.Span{spanAt(index, term)}, Committed: index}
}

func (t *historyTracker) backfill(leader admission.History) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current.Backfill(leader)
}

// currentHistory returns a copy of the history. To compare it with Raft's term, read the term afterwards.
func (n *Node) currentHistory() admission.History {
	committed := n.AppliedIndex()
	if r := n.addresses.raftInstance.Load(); r != nil {
		committed = max(committed, r.CommitIndex())
	}
	n.history.mu.Lock()
	defer n.history.mu.Unlock()
	h := &n.history.current
	return admission.History{Spans: slices.Clone(h.Spans), Committed: min(max(h.Committed, committed), h.LastSpan().Last)}
}

// verifyLogAndLoadHistory verifies the log before Raft starts, and returns the index and term of its last entry.
func (n *Node) verifyLogAndLoadHistory() (lastIndex, lastTerm uint64, err error) {
	snapshotIndex, snapshotTerm, err := logstore.LatestSnapshot(n.snapshots)
	if err != nil {
		return 0, 0, err
	}
	saved := n.checksummedLog.ReadHistory()
	n.history.saved = saved.Spans
	h := &n.history.current
	*h = saved.UpTo(snapshotIndex)
	if snapshotIndex > 0 {
		h.Append(spanAt(snapshotIndex, snapshotTerm))
	}
	// Verify passes the entries after the snapshot to historyTracker.append.
	if lastIndex, lastTerm, err = n.checksummedLog.Verify(n.snapshots); err != nil {
		return 0, 0, err
	}
	h.Committed = min(max(saved.Committed, snapshotIndex), lastIndex)
	// A crash can leave uncommitted entries behind that the leader's snapshot was about to replace.
	var entry raft.Log
	isStale := snapshotIndex > 0 && n.diskLog.GetLog(snapshotIndex, &entry) == nil && entry.Term != snapshotTerm
	if isStale || !slices.IsSortedFunc(h.Spans, func(a, b admission.Span) int { return cmp.Compare(a.Term, b.Term) }) {
		n.history.resetToSnapshot(snapshotIndex, snapshotTerm)
	}
	return lastIndex, lastTerm, nil
}

// saveHistory stores the committed history if it has changed, so that it outlives compaction, and so that a node
// knows after a crash what it had applied.
func (n *Node) saveHistory() {
	n.history.saveMu.Lock()
	defer n.history.saveMu.Unlock()
	history := n.currentHistory()
	history = history.UpTo(history.Committed)
	if slices.Equal(history.Spans, n.history.saved) || n.hasFailed.Load() {
		return
	}
	if err := n.checksummedLog.WriteHistory(history); err != nil {
		n.log.Warn("failed to save the log's history", "err", err)
		return
	}
	n.history.saved = history.Spans
}

// startNewHistory makes a restored or recovered log, which ends at the given entry, continue in a term that no older
// directory has. Like the sequence floor, the term is the time in microseconds, so that it also exceeds the terms of
// earlier restores.
func startNewHistory(log *logstore.ChecksummedLog, index, term uint64, now time.Time) error {
	currentTerm, err := zeroIfNotFound(log.GetUint64(keyCurrentTerm))
	if err != nil {
		return fmt.Errorf("reading the term: %w", err)
	}
	newTerm := max(clockFloor(now), max(term, currentTerm)+admission.RestoreTermGap)
	if err := log.SetUint64(keyCurrentTerm, newTerm); err != nil {
		return fmt.Errorf("writing the term: %w", err)
	}
	restorePoint := admission.Span{Term: term, First: index, Last: index, IsRestorePoint: true}
	return log.WriteHistory(admission.History{Spans: []admission.Span{restorePoint}, Committed: index})
}

// leads reports whether the named node is a member, and a majority has just acknowledged this node as its leader.
// A leader that was frozen believes that it leads for a moment longer, and must not make others stop.
func (n *Node) leads(name string) bool {
	r := n.addresses.raftInstance.Load()
	if r == nil || r.State() != raft.Leader || !n.gate.IsMember(raft.ServerID(name)) {
		return false
	}
	others, quorumSize := n.peerCoordinator.otherVoters()
	count, _ := n.transport.Confirmations.CountSince(others, r.CurrentTerm(), time.Now().Add(-n.config.ElectionTimeout))
	return count+1 >= quorumSize
}

// checkPeer returns an error if a peer's status rules out Raft messages with it.
func (p *peerCoordinator) checkPeer(name string, peerStatus admission.Status, isResponse bool) error {
	if err := p.checkRelease(name, peerStatus); err != nil {
		return err
	}
	if p.compareHistories(name, peerStatus, isResponse) {
		return admission.ErrHistoriesDiffer
	}
	return nil
}

// compareHistories reports whether a peer has a different history, and stops this node if the peer's takes precedence.
func (p *peerCoordinator) compareHistories(name string, peerStatus admission.Status, isResponse bool) (differ bool) {
	ownStatus := p.ownStatus()
	var isNew bool
	var err error
	p.withAdmission(func(adm *admission.Node) {
		isNew = adm.Peers[name] != nil && !adm.Peers[name].HasOtherHistory
		differ, err = adm.CompareHistories(name, ownStatus, peerStatus, isResponse)
	})
	switch {
	case err != nil:
		p.node.fail(err)
	case differ && isNew:
		p.node.log.Error("this node and a member have different histories and ignore each other: start all nodes, and "+
			"rejoin only those that stay without a leader while others have one (docs/operations/queue-recovery.md)",
			"peer", name)
	case !differ && peerStatus.LeadsRecipient && peerStatus.ClusterID == ownStatus.ClusterID:
		p.node.history.backfill(peerStatus.History)
	}
	if differ {
		p.pollFilter.requireNextPoll(name)
	}
	return differ
}

// OtherHistories returns the names of the members whose history is known to differ from this node's.
func (n *Node) OtherHistories() (names []string) {
	n.peerCoordinator.withAdmission(func(adm *admission.Node) {
		for name, peer := range adm.Peers {
			if peer.HasOtherHistory {
				names = append(names, name)
			}
		}
	})
	slices.Sort(names)
	return names
}

// Handshake implements transport.Gate.
func (g *admissionGate) Handshake(to raft.ServerID, address raft.ServerAddress) error {
	if g.isolated.Load() {
		return admission.ErrWriteStalled
	}
	p := g.node.peerCoordinator
	peerStatus, err := p.requestStatus(Member{Name: string(to), RaftAddress: string(address)}, p.ownStatus())
	if err != nil {
		return err
	}
	return p.checkPeer(string(to), peerStatus, true)
}

// protectAppliedEntries stops the node if a leader's message shows that it would replace committed entries. It
// is the last guard, since the leader's handshake usually finds that first.
func (g *admissionGate) protectAppliedEntries(leader string, message any) error {
	var term uint64
	var base admission.Span
	var entries []*raft.Log
	switch req := message.(type) {
	case *raft.AppendEntriesRequest:
		term = req.Term
		base = spanAt(req.PrevLogEntry, req.PrevLogTerm)
		entries = req.Entries
	case *raft.InstallSnapshotRequest:
		term = req.Term
		base = spanAt(req.LastLogIndex, req.LastLogTerm)
	}
	if base.Last == 0 && len(entries) == 0 {
		return nil
	}
	n := g.node
	history := n.currentHistory()
	if term < n.Term() {
		return nil // Raft rejects the message
	}
	contradicts := func(entry *raft.Log) bool { return history.Contradicts(spanAt(entry.Index, entry.Term)) }
	if !history.Contradicts(base) && !slices.ContainsFunc(entries, contradicts) {
		return nil
	}
	n.fail(admission.LeaderConflictError(n.config.Dir, leader, n.clusterID()))
	return admission.ErrHistoriesDiffer
}
