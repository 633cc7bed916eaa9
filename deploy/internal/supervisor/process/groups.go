package process

import (
	"cmp"

	"github.com/slimfaas/slimfaas/deploy/internal/notice"
)

// GroupOwners returns the Spec.Owner or Spec.Checks of each command's process group, from its first instruction until
// its last descendant has exited.
func (m *Manager) GroupOwners() map[int]notice.Owner {
	m.mu.Lock()
	defer m.mu.Unlock()
	owners := make(map[int]notice.Owner, len(m.liveMarks))
	for _, p := range m.liveMarks {
		owners[p.PID] = cmp.Or(p.owner, p.checks) // a command leads its group
	}
	return owners
}
