package process

import (
	"slices"

	"github.com/slimfaas/slimfaas/deploy/internal/notice"
)

// ReportToUser reports a problem of owner, which is a function, process or job. It writes to the supervisor's
// log and to the notices log, a file of messages that `slimfaas up` shows to the user.
func (m *Manager) ReportToUser(owner notice.Owner, text string) {
	m.opts.Log.Warn("notice", "about", owner, "text", text)
	log := m.openLog(notice.LogName)
	defer m.closeLog(log)
	_, _ = log.Write([]byte(notice.Format(owner, text) + "\n")) // Write never fails
}

// ReportNewWarnings reports those of the warnings that were not in the previous call for the same owner. It
// is for warnings that would otherwise be repeated whenever the owner's process starts.
func (m *Manager) ReportNewWarnings(owner notice.Owner, warnings []string) {
	m.mu.Lock()
	previousWarnings := m.lastWarnings[owner]
	m.lastWarnings[owner] = warnings
	m.mu.Unlock()
	for _, text := range warnings {
		if !slices.Contains(previousWarnings, text) {
			m.ReportToUser(owner, text)
		}
	}
}
