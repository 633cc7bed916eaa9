package dashboard

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/health"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
)

type (
	// State summarizes the state of a function.
	State = statusview.State
	// FunctionRow is one row of the dashboard's table.
	FunctionRow = statusview.FunctionRow
	// System describes the installation as a whole.
	System = statusview.System
)

// The states, starting with those that need attention.
const (
	Broken   State = "Broken"   // its annotations are invalid
	Crashing State = "Crashing" // its replicas keep exiting
	Starting State = "Starting"
	Draining State = "Draining"
	Ready    State = "Ready"
	Asleep   State = "Asleep"
)

// Snapshot is the state of the installation at one moment. Functions is sorted by name.
type Snapshot struct {
	NowUnixMs int64          `json:"Now"` // lets the browser correct for its own clock's offset
	System    System         `json:"System"`
	Issues    []health.Issue `json:"Troubles"` // one per kind, most severe first
	Functions []FunctionRow  `json:"Functions"`
	// Hosts and Addresses have the host names and addresses of the functions, by name. They are not part of the rows,
	// which are sent again with every change of load.
	Hosts     map[string]string             `json:"Hosts,omitempty"`
	Addresses map[string]statusview.Address `json:"Addresses,omitempty"`
	// Notes are hints that do not count as problems.
	Notes []health.Issue `json:"Notes,omitempty"`
	// Followers are the workloads that sleep and wake with the functions of their namespace.
	Followers []statusview.Follower `json:"Followers,omitempty"`

	allIssues   []health.Issue // every issue; Issues merges those of one kind
	healthInput health.Input   // from which they were found
}

// diff returns the changes since an earlier snapshot. changed is false if only the time differs.
func (s Snapshot) diff(earlier Snapshot) (delta statusview.SnapshotDelta, changed bool) {
	delta.NowUnixMs = s.NowUnixMs
	if s.System != earlier.System {
		delta.System = &s.System
	}
	if !slices.Equal(s.Issues, earlier.Issues) {
		delta.Issues = append([]health.Issue{}, s.Issues...)
	}
	if !slices.Equal(s.Notes, earlier.Notes) {
		delta.Notes = append([]health.Issue{}, s.Notes...)
	}
	if !slices.Equal(s.Followers, earlier.Followers) {
		delta.Followers = append([]statusview.Follower{}, s.Followers...)
	}
	delta.Hosts = diffMaps(s.Hosts, earlier.Hosts)
	delta.Addresses = diffMaps(s.Addresses, earlier.Addresses)
	earlierRows := earlier.Functions
	for _, row := range s.Functions {
		for len(earlierRows) > 0 && earlierRows[0].Name < row.Name {
			delta.RemovedFunctions, earlierRows = append(delta.RemovedFunctions, earlierRows[0].Name), earlierRows[1:]
		}
		if len(earlierRows) > 0 && earlierRows[0].Name == row.Name {
			earlierRow := earlierRows[0]
			earlierRows = earlierRows[1:]
			if earlierRow == row {
				continue
			}
		}
		delta.ChangedFunctions = append(delta.ChangedFunctions, row)
	}
	for _, row := range earlierRows {
		delta.RemovedFunctions = append(delta.RemovedFunctions, row.Name)
	}
	return delta, delta.System != nil || delta.Issues != nil || len(delta.ChangedFunctions) > 0 ||
		len(delta.RemovedFunctions) > 0 || len(delta.Hosts) > 0 || len(delta.Addresses) > 0 || delta.Notes != nil ||
		delta.Followers != nil
}

// diffMaps returns the entries that have changed, with the zero value for those that are gone.
func diffMaps[V comparable](current, earlier map[string]V) map[string]V {
	changed := map[string]V{}
	for _, entries := range []map[string]V{current, earlier} {
		for name := range entries {
			if current[name] != earlier[name] {
				changed[name] = current[name]
			}
		}
	}
	return changed
}

func unixMilliOrZero(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
