package loadreport

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxQueries limits the queries that wait for the Reporter.
const maxQueries = 64

// query is another edge's request for the load that it needs to find health issues.
type query struct {
	functions []string // sorted
	respond   func(*wire.LoadReport) error
}

// Query asks the Reporter for the load of the given functions, and of those with pending requests or recent failures.
// It passes them to respond in the form of a full report. If too many queries are waiting, there is no response.
func (t *Tracker) Query(functions []string, respond func(*wire.LoadReport) error) {
	select {
	case t.queries <- query{functions: slices.Sorted(slices.Values(functions)), respond: respond}:
	default:
	}
}

func (r *Reporter) respondTo(q query) {
	now := time.Now()
	var functions []*wire.FunctionLoad
	for _, f := range r.Tracker.allFunctions() {
		if !f.ActiveWithin(unlimited) {
			continue
		}
		_, isRequested := slices.BinarySearch(q.functions, f.name)
		if isRequested || f.Pending() > 0 || r.Functions.RecentCalls(f.name, now).MayBeFailing(now) {
			current, _ := r.readCounters(f)
			functions = append(functions, current)
		}
	}
	r.send(q.respond, functions, true, nil)
}
