package logstore

import (
	"encoding/json"
	"fmt"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
)

// historyKey is the key in the stable store that holds the outline of the committed log. Older releases ignore it,
// and it stays true while they extend the log.
var historyKey = []byte("slimfaas-history")

// WriteHistory stores the outline of the committed log.
func (c *ChecksummedLog) WriteHistory(history admission.History) error {
	raw, _ := json.Marshal(history) // cannot fail with these fields
	if err := c.Set(historyKey, raw); err != nil {
		return fmt.Errorf("writing the log's history: %w", err)
	}
	return nil
}

// ReadHistory returns what WriteHistory stored. If that is missing or damaged, it returns an empty history, which the
// node rebuilds from its log and from the leader.
func (c *ChecksummedLog) ReadHistory() (history admission.History) {
	raw, err := NewOfflineLog(c.file).Get(historyKey) // c.Get would stop the node
	if err != nil || json.Unmarshal(raw, &history) != nil {
		return admission.History{}
	}
	return history
}
