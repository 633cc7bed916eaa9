package proc

import "strings"

// NoticeLog is the name of the log that collects messages about the user's functions, processes and jobs.
// Each line is "OWNER: text". `slimfaas up` prints the lines of its own folder. It reads them from a file because
// they must still arrive during a shutdown, when the supervisor's API is already closed.
const NoticeLog = "notices"

// FunctionOwner returns the Spec.Owner of a function's replicas.
func FunctionOwner(name string) string { return "function " + name }

// ProcessOwner returns the Spec.Owner of a long-running process of the manifest.
func ProcessOwner(name string) string { return "process " + name }

// JobOwner returns the Spec.Owner of a job's runs.
func JobOwner(name string) string { return "job " + name }

// Notify reports a problem of a function, process or job in the supervisor's log and in NoticeLog.
func (h *Host) Notify(owner, text string) {
	h.opts.Log.Warn("notice", "about", owner, "text", text)
	log := h.openLog(NoticeLog)
	defer h.closeLog(log)
	_, _ = log.Write([]byte(owner + ": " + strings.ReplaceAll(text, "\n", " ") + "\n")) // Write never fails
}
