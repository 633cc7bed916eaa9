package controller

import (
	"bytes"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// updateRecordsWithoutWorkload updates the function table's records for names that are missing from
// workloads, and returns those that changed. A function that is served by workers (processes that connect to
// an edge) keeps its record after they have all disconnected, so that its calls are still accepted. Any other
// record is deleted.
func (t *leaderTerm) updateRecordsWithoutWorkload(
	now time.Time, workloads *workload.Snapshot,
) (records []*wire.FunctionRecord) {
	names := t.Workloads.TakeWorkerChanges()
	if workloads != t.lastWorkloads { // a function can disappear only when the snapshot is replaced
		if record := t.Publisher.SetVacantHosts(now, workloads.VacantHosts); record != nil { // before its function goes
			records = append(records, record)
		}
		records = append(records, t.Publisher.SetDeletedFunctions(now, t.lastWorkloads, workloads)...)
		t.lastWorkloads = workloads
		if reporter, ok := t.Orchestrator.(orchestrator.HostReporter); ok {
			reporter.ReportHosts(workloads.HostReports())
		}
		for name := range t.states {
			if workloads.Functions[name] == nil {
				names = append(names, name)
				delete(t.states, name)
				delete(t.activityToSave, name)
				delete(t.savedActivity, name)
			}
		}
	}
	for _, name := range names {
		if workloads.Functions[name] != nil {
			continue
		}
		if record := t.updateWorkerRecord(now, name); record != nil {
			records = append(records, record)
		}
	}
	if record := t.Publisher.SetWorkersUnknown(now, workloads.WorkersUnknown); record != nil {
		records = append(records, record)
	}
	return records
}

// updateWorkerRecord sets the record of a function that is served by workers, or deletes it if there is no
// such function. It returns nil if the record has not changed.
func (t *leaderTerm) updateWorkerRecord(now time.Time, name string) *wire.FunctionRecord {
	fn := t.Workloads.WorkerFunction(name)
	if fn == nil {
		return t.Publisher.Delete(now, name)
	}
	record := publisher.BuildRecord(fn, fn.DesiredReplicas, workerFunctionReason(now, fn), nil, func(string, string) bool {
		return false
	})
	record.ReasonCode = string(function.CodeScaledExternally)
	if bytes.Equal(record.GetSpecification(), t.lastWorkerSpec) {
		record.Specification = t.lastWorkerSpec
	}
	t.lastWorkerSpec = record.GetSpecification()
	record, changed := t.Publisher.Set(record)
	if !changed {
		return nil
	}
	return record
}

// workerFunctionReason returns the decision reason that a reconcile pass would give for a function served by
// workers.
func workerFunctionReason(now time.Time, fn *workload.Function) string {
	f := &decide.Function{
		Name:              fn.Name,
		Spec:              fn.Spec,
		ExternallyManaged: true,
		ManagedBy:         fn.ManagedBy,
		DesiredReplicas:   fn.DesiredReplicas,
	}
	return decide.NewEvaluator(now, []*decide.Function{f}).Decide(f).Reason
}

// workerFunctionRefusal returns why the replicas of a function that is served by workers cannot be changed,
// or "" if there is no such function.
func (t *leaderTerm) workerFunctionRefusal(name string) string {
	fn := t.Workloads.WorkerFunction(name)
	if fn == nil {
		return ""
	}
	return workerFunctionReason(time.Now(), fn)
}
