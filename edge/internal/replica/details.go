package replica

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/access"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A replica's detail may quote its output. Details therefore leave this package only as an access.Restricted, and
// everywhere else they are replaced with these sentences.
var sentencesByCause = map[function.Cause]string{
	function.CauseCrashed:          "a replica has crashed",
	function.CauseOOMKilled:        "a replica has exceeded its memory limit",
	function.CauseImageUnavailable: "its image cannot be pulled",
	function.CauseCannotRun:        "a replica cannot be run",
	function.CauseStartTimeout:     "a replica did not become ready in time",
	function.CauseUnschedulable:    "a replica cannot be scheduled",
	function.CausePortClosed:       "a replica does not listen on its port",
	function.CauseUnhealthy:        "a replica does not pass its health check",
}

func redactDetail(cause function.Cause, detail string) string {
	if detail == "" {
		return ""
	}
	return cmp.Or(sentencesByCause[cause], "a replica is not ready")
}

// redactRecord returns a copy of record without details, or record itself if it has none.
func redactRecord(record *wire.FunctionRecord) *wire.FunctionRecord {
	hasDetail := func(r *wire.Replica) bool { return r.GetDetail() != "" }
	if record.GetLastFailedStart() == nil && !slices.ContainsFunc(record.GetReplicas(), hasDetail) {
		return record
	}
	record = proto.CloneOf(record)
	for _, r := range record.GetReplicas() {
		r.Detail = redactDetail(function.Cause(r.GetCause()), r.GetDetail())
	}
	if start := record.GetLastFailedStart(); start != nil {
		start.Detail = redactDetail(function.Cause(start.GetCause()), start.GetDetail())
	}
	return record
}

// DetailedRecord is Record with the orchestrator's details on replicas and on the last failed start.
func (f *Function) DetailedRecord() access.Restricted[*wire.FunctionRecord] {
	snapshot := f.snapshot.Load()
	return access.Restrict(f, snapshot.detailedRecord, snapshot.record)
}

func (f *Function) restrictDetail(c function.Condition) access.Restricted[string] {
	return access.Restrict(f, c.Detail, redactDetail(c.Cause, c.Detail))
}

// Diagnosis returns a sentence for the error response to a call, with a leading space, on what is known to keep the
// function's replicas from running. It returns "" if nothing is, or if the caller may not see why its call has failed.
func (f *Function) Diagnosis(caller *access.Principal) string {
	if caller == nil || !caller.May(access.SeeFailures) {
		return ""
	}
	const maxDetails = 3
	record := f.DetailedRecord().For(caller)
	details := slices.Clone(record.GetObstacles())
	for _, r := range record.GetReplicas() {
		if text := r.GetDetail(); text != "" && !slices.Contains(details, text) {
			details = append(details, text)
		}
	}
	lastCrash := f.restrictDetail(f.snapshot.Load().lastCrash).For(caller)
	if lastCrash != "" && !slices.ContainsFunc(record.GetReplicas(), isBackingOff) {
		details = append(details, lastCrash)
	}
	if len(details) == 0 {
		return ""
	}
	return " Replica status: " + strings.Join(details[:min(len(details), maxDetails)], "; ") + "."
}
