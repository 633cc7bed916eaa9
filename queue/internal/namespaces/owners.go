package namespaces

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// view is the replicated state together with the function table. It is valid only inside Node.View.
//
// Its ownerOf methods are the only place that says which namespace a stored thing belongs to. They return "" for what
// is shared, or of unknown origin, and that is never erased.
type view struct {
	machine *fsm.Machine
	jobs    *jobfsm.State
	streams *stream.State
	workers *workerfsm.State
	names   *naming.Resolver
	records []*functiontable.Entry
	// sharesWorkers is set if namespaces trust each other, so that a worker's name may serve all of them.
	sharesWorkers bool
	nowUnixMs     int64
}

func newView(m *fsm.Machine, names *naming.Resolver, records []*functiontable.Entry, nowUnixMs int64) *view {
	names.LoadHomeNamespace(m)
	v := &view{
		machine:   m,
		jobs:      fsm.StateOf[*jobfsm.State](m),
		streams:   fsm.StateOf[*stream.State](m),
		workers:   fsm.StateOf[*workerfsm.State](m),
		names:     names,
		records:   records,
		nowUnixMs: nowUnixMs,
	}
	trustsOthers := func(e *functiontable.Entry) bool { return e.Record.GetTrustsOtherNamespaces() }
	v.sharesWorkers = slices.ContainsFunc(records, trustsOthers)
	if catalog := v.jobs.Config(); catalog != nil && !catalog.GetIsolatesNamespaces() {
		v.sharesWorkers = true
	}
	return v
}

// installNamespace returns the namespace in which SlimFaas runs, or "".
func (v *view) installNamespace() string {
	return cmp.Or(v.names.InstallNamespace(), v.jobs.Config().GetBinding().GetOwnNamespace())
}

// ownerOfFunction returns the owner of the calls and subscriptions that are stored under a name.
func (v *view) ownerOfFunction(storedName string) string {
	// A worker may have chosen a name that looks like that of another namespace's workload.
	if namespace, isWorker := v.workers.NamespaceOf(storedName); isWorker {
		if v.sharesWorkers {
			return ""
		}
		return namespace
	}
	if !v.names.HasHomeNamespace() {
		return ""
	}
	return v.names.NamespaceOf(v.machine, storedName)
}

func (v *view) ownerOfJob(storedName string) string {
	binding := v.jobs.Config().GetBinding()
	if binding == nil {
		return ""
	}
	return job.NamespaceOf(binding, storedName)
}

// ownerOfStream returns the namespace that a stream is named after or private to, unless another one gets its
// messages too.
func (v *view) ownerOfStream(s *stream.Stream) string {
	_, owner := environment.Published.Split(s.Name())
	if privateTo, isPrivate := s.Owner(); owner == "" && isPrivate {
		owner = privateTo
	}
	for _, subscriber := range s.Subscribers() {
		if !subscriber.Suspended && v.ownerOfFunction(subscriber.Function) != owner {
			return ""
		}
	}
	return owner
}

func ownerOfCallSchedule(record *wire.CallSchedule) string {
	// A Kubernetes workload is recorded as NAME.NAMESPACE, and any other function as "NAME PROJECT".
	if strings.Contains(record.GetOwner(), " ") {
		return ""
	}
	_, namespace, _ := strings.CutLast(record.GetOwner(), ".")
	return namespace
}

func (v *view) ownerOfOverride(name string) string {
	function, isPause := override.FunctionOf(name)
	switch {
	case function == "", !v.names.HasHomeNamespace():
		return ""
	case isPause:
		_, namespace, _ := strings.CutLast(function, ".")
		return namespace
	}
	return v.ownerOfTableName(function)
}

func (v *view) ownerOfTableName(name string) string {
	if v.workers.HasFunction(name) {
		return v.ownerOfFunction(name)
	}
	return v.names.NamespaceOfTableName(name)
}

// isWorkload reports whether a record is that of a Kubernetes workload. Records with a slash in their name only list
// the addresses of callers.
func isWorkload(record *wire.FunctionRecord) bool {
	return record.GetWorkload() != "" && !strings.Contains(record.GetName(), "/")
}

// hasWorkloadOrJob reports whether the leading scaler publishes a workload or a job of the namespace.
func (v *view) hasWorkloadOrJob(namespace string) bool {
	isItsWorkload := func(e *functiontable.Entry) bool {
		return isWorkload(e.Record) && e.Record.GetNamespace() == namespace
	}
	isItsJob := func(config *wire.JobConfiguration) bool { return config.GetNamespace() == namespace }
	return slices.ContainsFunc(v.records, isItsWorkload) || slices.ContainsFunc(v.jobs.Config().GetJobs(), isItsJob)
}

// wasServedAfter reports whether a scaler has published or run anything of the namespace after a time. A scaler
// records a function's discovery as its first activity.
func (v *view) wasServedAfter(namespace string, unixMs int64) bool {
	for _, activity := range v.machine.LastActivities() {
		if activity.AtUnixMs > unixMs && v.mayBelongTo(activity.Function, namespace) {
			return true
		}
	}
	for name, j := range v.jobs.Jobs() {
		hasBegunSince := func(run *wire.JobRun) bool { return run.GetBegunUnixMs() > unixMs }
		if v.ownerOfJob(name) == namespace && slices.ContainsFunc(slices.Concat(j.Active, j.Finished), hasBegunSince) {
			return true
		}
	}
	return false
}

// mayBelongTo reports whether a name that the function table once had may have been that of a namespace's workload.
func (v *view) mayBelongTo(tableName, namespace string) bool {
	if strings.Contains(tableName, ".") {
		return strings.HasSuffix(tableName, "."+namespace)
	}
	return !v.workers.HasFunction(tableName) // a single namespace was watched, and nothing says which
}
