package namespaces

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/schedule"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

// inventory counts by namespace. The entry "" collects what has no owner.
type inventory map[string]*statusview.Namespace

func (all inventory) of(namespace string) *statusview.Namespace {
	if all[namespace] == nil {
		all[namespace] = &statusview.Namespace{Name: namespace}
	}
	return all[namespace]
}

// list returns the namespaces that have a function, a job or anything stored, sorted by name. It counts at most
// maxDataItems items of each.
func (v *view) list(maxDataItems int) []statusview.Namespace {
	all := inventory{}
	v.countFunctions(all)
	v.countJobs(all)
	v.countStreams(all)
	v.countData(all, maxDataItems)
	for _, stored := range v.machine.Overrides() {
		if preview, ok := override.ParsePreview(stored.Function); ok {
			all.of(preview.Namespace).IsPreview = true
		} else if stored.UntilUnixMs > v.nowUnixMs {
			all.of(v.ownerOfOverride(stored.Function)).Overrides++
		}
	}
	list := []statusview.Namespace{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if name != "" && *all[name] != (statusview.Namespace{Name: name}) {
			list = append(list, *all[name])
		}
	}
	return list
}

func (v *view) countFunctions(all inventory) {
	for _, e := range v.records {
		if isWorkload(e.Record) {
			all.of(e.Record.GetNamespace()).Functions++
		}
	}
	for worker := range v.workers.Functions() {
		name := worker.Record.GetName()
		if worker.WorkerCount > 0 {
			all.of(v.ownerOfFunction(name)).Functions++
		} else if !v.workers.IsReserved(name) {
			all.of(v.ownerOfFunction(name)).WorkerNames++
		}
	}
	for _, f := range v.machine.Counters() {
		owner := all.of(v.ownerOfFunction(f.Function))
		owner.Calls += f.Unfinished()
		owner.DeadLetters += f.DeadLetters
	}
	for _, record := range fsm.StateOf[*schedule.State](v.machine).All() {
		all.of(ownerOfCallSchedule(record)).Schedules++
	}
}

func (v *view) countJobs(all inventory) {
	for _, config := range v.jobs.Config().GetJobs() {
		all.of(v.ownerOfJob(config.GetName())).Jobs++
	}
	for name, j := range v.jobs.Jobs() {
		all.of(v.ownerOfJob(name)).Runs += j.UnfinishedCount() + len(j.Finished)
	}
	for _, s := range v.jobs.Schedules() {
		if !s.GetConfigured() {
			all.of(v.ownerOfJob(s.GetJob())).Schedules++
		}
	}
}

func (v *view) countStreams(all inventory) {
	for _, s := range v.streams.Streams() {
		users := map[string]bool{v.ownerOfStream(s): true}
		for _, subscriber := range s.Subscribers() {
			users[v.ownerOfFunction(subscriber.Function)] = true
		}
		for namespace := range users {
			all.of(namespace).Streams++
		}
	}
}

func (v *view) countData(all inventory, maxItems int) {
	data := fsm.StateOf[*datafsm.State](v.machine)
	for namespace := range data.Namespaces() {
		owner := all.of(namespace)
		if namespace == "" {
			owner = all.of(v.installNamespace())
		}
		for _, item := range data.ItemsOf(namespace, v.nowUnixMs) {
			if owner.DataItems == maxItems {
				break
			}
			owner.DataItems++
			owner.DataBytes += item.Size
		}
	}
}
