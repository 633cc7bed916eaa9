package process

import (
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/notice"
)

// Notify reports a problem of a function, process or job. It writes to the supervisor's log and to the
// notices log, which `slimfaas up` shows to the user.
func (h *Host) Notify(owner notice.Owner, text string) {
	h.opts.Log.Warn("notice", "about", owner, "text", text)
	log := h.openLog(notice.LogName)
	defer h.closeLog(log)
	_, _ = log.Write([]byte(notice.Format(owner, text) + "\n")) // Write never fails
}

// NotifyNewWarnings reports those of the warnings that were not in the previous call for the same owner.
// It is for warnings that recur at every start.
func (h *Host) NotifyNewWarnings(owner notice.Owner, warnings []string) {
	h.mu.Lock()
	previousWarnings := h.lastWarnings[owner]
	h.lastWarnings[owner] = warnings
	h.mu.Unlock()
	for _, text := range warnings {
		if !slices.Contains(previousWarnings, text) {
			h.Notify(owner, text)
		}
	}
}
