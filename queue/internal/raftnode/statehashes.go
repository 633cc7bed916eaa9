package raftnode

import "github.com/slimfaas/slimfaas/queue/internal/fsm"

// recentHashes holds the state hashes after the latest entries. Busy nodes are rarely at the same entry, so their
// current hashes alone could not be compared.
type recentHashes [1024]struct{ index, hash uint64 }

func (r *recentHashes) record(m *fsm.Machine) {
	slot := &r[m.AppliedIndex()%uint64(len(r))]
	slot.index = m.AppliedIndex()
	slot.hash = m.Hash()
}

// StateHashes returns the hashes of the current state and of recent ones, by log index.
func (n *Node) StateHashes() map[uint64]uint64 {
	hashes := map[uint64]uint64{}
	n.View(func(m *fsm.Machine) {
		for _, slot := range &n.applier.recentHashes {
			hashes[slot.index] = slot.hash
		}
		hashes[m.AppliedIndex()] = m.Hash()
	})
	delete(hashes, 0) // unused slots
	return hashes
}
