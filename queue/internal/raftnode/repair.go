package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

const (
	// maxRepairRounds bounds the repairs for one backup or compaction, in case the disk damages them again.
	maxRepairRounds = 1000
	// Reads often lose a race with a deletion. A payload that is still asked for after missingGracePeriod may be
	// missing from the store instead.
	missingGracePeriod = time.Second
	maxMissingKeys     = 1024
)

// damageTracker holds what a node has learned about its payloads since it started.
type damageTracker struct {
	repaired, lost atomic.Uint64

	mu           sync.Mutex
	missingSince map[string]time.Time
}

// recordMissing records that a key was not found, and reports whether that has lasted for missingGracePeriod.
func (d *damageTracker) recordMissing(key []byte) (isOverdue bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.missingSince == nil || len(d.missingSince) >= maxMissingKeys {
		d.missingSince = map[string]time.Time{}
	}
	since, isKnown := d.missingSince[string(key)]
	if isKnown && time.Since(since) < missingGracePeriod {
		return false
	}
	d.missingSince[string(key)] = time.Now()
	return isKnown
}

// DamagedPayloads returns how many payloads this node has repaired, and how many it has declared lost as the leader.
func (n *Node) DamagedPayloads() (repaired, lost uint64) {
	return n.damage.repaired.Load(), n.damage.lost.Load()
}

// recoverRead handles the error of reading the payload with this key. After a repair, it returns the result of read.
func (n *Node) recoverRead(err error, key []byte, read func() ([]byte, error)) ([]byte, error) {
	if errors.Is(err, statestore.ErrNotFound) {
		// The machine may know an item whose operations are still on their way into the store.
		var payload []byte
		n.applier.commitMu.Lock()
		payload, err = read()
		if errors.Is(err, statestore.ErrNotFound) && n.damage.recordMissing(key) {
			if name := n.itemNames([][]byte{key})[string(key)]; name != "" {
				err = fmt.Errorf("%s is missing: %w", name, statestore.ErrDamaged)
			}
		}
		n.applier.commitMu.Unlock()
		if err == nil {
			return payload, nil
		}
	}
	if _, err := n.repair(err); err != nil {
		return nil, err
	}
	return read()
}

// repair handles an error of the store. It replaces damaged payloads with a peer's copy or has them marked as lost,
// and names the lost items. Other damage stops the node. If err is nil, the failed operation may be repeated.
func (n *Node) repair(cause error) (lost []string, err error) {
	damage, ok := errors.AsType[*statestore.PayloadError](cause)
	if !ok {
		n.stopIfDamaged(cause)
		return nil, cause
	}
	names := n.itemNames(damage.Keys)
	for _, key := range damage.Keys {
		name := names[string(key)]
		isLost, err := n.repairPayload(key, name)
		if err != nil {
			n.stopIfDamaged(err)
			n.log.Error("damaged payload not repaired", "item", name, "err", err)
			return lost, fmt.Errorf("cannot repair %s: %w: %w", cmp.Or(name, "a payload"), err, cause)
		}
		if isLost {
			lost = append(lost, name)
		}
	}
	return lost, nil
}

// repairPayload repairs the payload of the named item, or has it marked as lost. name is empty if there is no item.
func (n *Node) repairPayload(key []byte, name string) (isLost bool, err error) {
	if !n.isDamaged(key) {
		return false, n.store.Flush(n.store.AppliedIndex()) // the file may still hold a deleted payload
	}
	if name == "" {
		return false, fmt.Errorf("the key of payload %x belongs to no item: %w", key, statestore.ErrDamaged)
	}
	peer, err := n.copyFromPeer(key)
	if err == nil {
		n.damage.repaired.Add(1)
		n.log.Warn("replaced a damaged payload with a peer's copy; check this node's disk", "item", name, "peer", peer)
	}
	if !errors.Is(err, errNoCopy) {
		return false, err
	}
	// The peers may lack the payload because they have applied its deletion first.
	if err := n.ReadBarrier(n.lifetime); err != nil || !n.isDamaged(key) {
		return false, err
	}
	if _, _, err := n.Propose(n.lifetime, []raftcmd.Command{raftcmd.MarkLost{Key: key}}); err != nil {
		return false, err
	}
	if n.isDamaged(key) {
		return false, admission.ErrDiskFull // the store has skipped the mark
	}
	n.damage.lost.Add(1)
	n.log.Error("marked a damaged payload as lost, because no member has an intact copy; check the disks", "item", name)
	return true, nil
}

// isDamaged reports whether a payload is damaged, and has not been deleted by an applied entry.
func (n *Node) isDamaged(key []byte) bool {
	n.applier.commitMu.Lock()
	defer n.applier.commitMu.Unlock()
	_, err := n.store.ExportPayload(key)
	return errors.Is(err, statestore.ErrDamaged)
}

// itemNames returns the names of the items that own these payloads, by key. It visits the whole state.
func (n *Node) itemNames(keys [][]byte) map[string]string {
	names := make(map[string]string, len(keys))
	for _, key := range keys {
		names[string(key)] = ""
	}
	n.View(func(m *fsm.Machine) {
		m.VisitPayloads(func(key []byte, name func() string) {
			if _, ok := names[string(key)]; ok {
				names[string(key)] = name()
			}
		})
	})
	return names
}

// stopIfDamaged stops the node if err reports damage to anything other than a payload.
func (n *Node) stopIfDamaged(err error) {
	if _, isPayload := errors.AsType[*statestore.PayloadError](err); !isPayload && errors.Is(err, statestore.ErrDamaged) {
		n.applier.failed.Store(true)
		n.fail(err)
	}
}
