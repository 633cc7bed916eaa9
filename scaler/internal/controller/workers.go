package controller

import (
	"bytes"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// publishOutsideView updates the records of names that are not in the view, and returns those that changed. A
// function whose workers have all disconnected keeps its record, so that its calls are still accepted. Any
// other record is deleted.
func (t *term) publishOutsideView(now time.Time, view *workload.View) (records []*wire.FunctionRecord) {
	names := t.Workloads.TakeWorkerChanges()
	if view != t.view { // only a new view can lack a function
		t.view = view
		for name := range t.states {
			if view.Functions[name] == nil {
				names = append(names, name)
				delete(t.states, name)
				delete(t.latestActivity, name)
				delete(t.savedActivity, name)
			}
		}
	}
	for _, name := range names {
		if view.Functions[name] != nil {
			continue
		}
		if record := t.publishWorkerName(now, name); record != nil {
			records = append(records, record)
		}
	}
	return records
}

// publishWorkerName sets or deletes the record of one name. It returns nil if the record has not changed.
func (t *term) publishWorkerName(now time.Time, name string) *wire.FunctionRecord {
	fn := t.Workloads.WorkerFunction(name)
	if fn == nil {
		return t.Publisher.Delete(now, name)
	}
	record := publisher.Record(fn, fn.Wanted, explainWorkers(now, fn), nil, func(string, string) bool { return false })
	if bytes.Equal(record.GetSpecification(), t.workerSpec) {
		record.Specification = t.workerSpec
	}
	t.workerSpec = record.GetSpecification()
	record, changed := t.Publisher.Set(record)
	if !changed {
		return nil
	}
	return record
}

// explainWorkers returns the decision reason that a reconcile pass would give for a function served by
// workers.
func explainWorkers(now time.Time, fn *workload.Function) string {
	f := &decide.Function{Name: fn.Name, Spec: fn.Spec, Fixed: true, FixedBy: fn.FixedBy, Wanted: fn.Wanted}
	return decide.NewFacts(now, []*decide.Function{f}).Decide(f).Reason
}

// refuseWorkerName returns why the replicas of a name outside the view cannot be changed, or "" if the name is unknown.
func (t *term) refuseWorkerName(name string) string {
	fn := t.Workloads.WorkerFunction(name)
	if fn == nil {
		return ""
	}
	return explainWorkers(time.Now(), fn)
}
