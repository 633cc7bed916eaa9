package naming

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// allNamespaces is the wildcard in the namespace list of a wire.TableDigest.
const allNamespaces = "*"

// Resolver translates names with the help of a node's function table. It is safe for concurrent use and never blocks.
// Until the home namespace is loaded it translates nothing, and neither does a nil Resolver.
type Resolver struct {
	table  *table.Table
	digest func() *wire.TableDigest

	home         atomic.Pointer[homeNamespace]
	ownNamespace atomic.Pointer[string]   // the namespace in which SlimFaas runs
	watched      atomic.Pointer[[]string] // the watched namespaces, as last reported by a leading scaler

	mu        sync.Mutex
	workloads map[string]string // FunctionRecord.Workload by table name, because a deletion does not carry it
}

// NewResolver returns a Resolver for a table. digest returns the leading scaler's recent digest, or nil.
func NewResolver(t *table.Table, digest func() *wire.TableDigest) *Resolver {
	return &Resolver{table: t, digest: digest, workloads: map[string]string{}}
}

func (r *Resolver) loadedHome() (home homeNamespace, ok bool) {
	if r == nil {
		return "", false
	}
	h := r.home.Load()
	if h == nil {
		return "", false
	}
	return *h, true
}

// HasHome reports whether the record of the home namespace has been loaded.
func (r *Resolver) HasHome() bool {
	_, ok := r.loadedHome()
	return ok
}

// Load reads the home namespace from the state, if it is recorded and not loaded yet.
func (r *Resolver) Load(m *fsm.Machine) {
	if r == nil || r.HasHome() {
		return
	}
	for _, override := range m.Overrides() {
		if namespace, ok := strings.CutPrefix(override.Function, homePrefix); ok {
			home := homeNamespace(namespace)
			r.home.Store(&home)
			return
		}
	}
}

// SetWatched records which namespaces the leading scaler watches.
func (r *Resolver) SetWatched(namespaces []string) { r.watched.Store(&namespaces) }

// watchedNamespaces returns the watched namespaces, or nil if no scaler has named them yet.
func (r *Resolver) watchedNamespaces() []string {
	if namespaces := r.digest().GetNamespaces(); len(namespaces) > 0 {
		r.SetWatched(namespaces)
	}
	if last := r.watched.Load(); last != nil {
		return *last
	}
	return nil
}

// shortNamespace returns the namespace whose workloads have short names in the table, or "" if several are watched.
func (r *Resolver) shortNamespace(home homeNamespace) string {
	switch watched := r.watchedNamespaces(); {
	case watched == nil:
		return string(home)
	case len(watched) == 1 && watched[0] != allNamespaces:
		return watched[0]
	default:
		return ""
	}
}

// TableChanged must be called for each change of the table. It returns the stored names whose Lookup may have changed.
func (r *Resolver) TableChanged(record *wire.FunctionRecord) []string {
	name, current := record.GetName(), record.GetWorkload()
	r.mu.Lock()
	previous := r.workloads[name]
	if current == "" {
		delete(r.workloads, name)
	} else {
		own := record.GetOwnNamespace()
		r.ownNamespace.Store(&own)
		r.workloads[name] = current
	}
	r.mu.Unlock()
	return slices.Compact([]string{name, r.Stored(name, previous), r.Stored(name, current)})
}

// Stored returns the stored name of the function whose record has this name and workload.
func (r *Resolver) Stored(name, workload string) string {
	home, ok := r.loadedHome()
	if !ok || workload == "" {
		return name
	}
	return home.encode(parseWorkload(workload))
}

// Lookup returns the function that gets the calls of a stored name.
func (r *Resolver) Lookup(stored string) (*table.Entry, bool) {
	home, ok := r.loadedHome()
	if !ok {
		return r.table.Get(stored)
	}
	w := home.decode(stored)
	qualified := w.qualified()
	var found *table.Entry
	for _, name := range []string{w.name, qualified} { // the table has both for a moment after a change
		e, ok := r.table.Get(name)
		if ok && e.Record.GetWorkload() == qualified && (found == nil || isNewer(e.Record, found.Record)) {
			found = e
		}
	}
	if found != nil {
		return found, true
	}
	e, ok := r.table.Get(stored)
	if !ok || e.Record.GetWorkload() != "" {
		return nil, false
	}
	return e, true
}

func isNewer(a, b *wire.FunctionRecord) bool {
	x, y := a.GetVersion(), b.GetVersion()
	return cmp.Or(cmp.Compare(x.GetEpoch(), y.GetEpoch()), cmp.Compare(x.GetSeq(), y.GetSeq())) > 0
}

// Public returns the name by which edges, scalers and operators know the calls of a stored name. It never returns the
// name of another function, because that function would be woken for the calls, and its access rules would apply.
func (r *Resolver) Public(stored string) string {
	home, ok := r.loadedHome()
	if !ok {
		return stored
	}
	if e, ok := r.Lookup(stored); ok {
		return e.Record.GetName()
	}
	w := home.decode(stored)
	switch {
	case (w.namespace == "" || w.namespace == r.shortNamespace(home)) && !r.isTaken(w.name):
		return w.name
	case w.namespace != "" && !r.isTaken(w.qualified()):
		return w.qualified()
	default:
		return w.name + separator + w.namespace
	}
}

// isTaken reports whether an edge finds a function under this name.
func (r *Resolver) isTaken(name string) bool {
	if _, ok := r.table.Get(name); ok {
		return true
	}
	e, ok := r.table.Get(parseWorkload(name).name)
	return ok && e.Record.GetWorkload() == name || r.IsOwnShortName(name)
}

// IsOwnShortName reports whether name is the short name of a workload in SlimFaas's own namespace that the
// table lists as name.namespace.
func (r *Resolver) IsOwnShortName(name string) bool {
	if r == nil || r.ownNamespace.Load() == nil {
		return false
	}
	qualified := workload{name, *r.ownNamespace.Load()}.qualified()
	e, ok := r.table.Get(qualified)
	return ok && e.Record.GetWorkload() == qualified
}

// Parse is the inverse of Public. A name that is not in the table may be short or qualified, so the state decides.
func (r *Resolver) Parse(m *fsm.Machine, public string) string {
	r.Load(m)
	home, ok := r.loadedHome()
	if !ok || public == "" {
		return public
	}
	if e, ok := r.table.Get(public); ok {
		return r.Stored(public, e.Record.GetWorkload())
	}
	if strings.Contains(public, separator) {
		return home.encode(home.decode(public))
	}
	candidates := []string{home.encode(workload{public, cmp.Or(r.shortNamespace(home), string(home))})}
	if w := parseWorkload(public); w.namespace != "" || home == "" {
		candidates = append(candidates, home.encode(w))
	}
	for _, stored := range candidates {
		if m.CountersOf(stored) != (fsm.Counters{}) {
			return stored
		}
	}
	return candidates[0]
}

// IsUnwatched reports whether a stored name belongs to a workload whose namespace is not watched, or is unknown.
func (r *Resolver) IsUnwatched(m *fsm.Machine, stored string) bool {
	home, ok := r.loadedHome()
	if !ok {
		return false
	}
	watched := r.watchedNamespaces()
	_, found := r.Lookup(stored)
	if found || watched == nil || fsm.StateOf[*worker.State](m).Has(stored) {
		return false
	}
	namespace := home.decode(stored).namespace
	return namespace == "" || !slices.Contains(watched, namespace) && !slices.Contains(watched, allNamespaces)
}
