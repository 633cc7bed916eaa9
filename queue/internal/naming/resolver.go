package naming

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// allNamespaces is the entry in a list of watched namespaces that stands for every namespace.
const allNamespaces = "*"

// Resolver translates between the names in a node's function table and the names under which calls are
// stored. Stored names are relative to the home namespace, the Kubernetes namespace whose workloads are
// stored without a suffix (see the package documentation). Until the home namespace is loaded it translates
// nothing, and neither does a nil Resolver. It is safe for concurrent use and never blocks.
type Resolver struct {
	table             *functiontable.Table
	latestTableDigest func() *wire.TableDigest

	home                  atomic.Pointer[homeNamespace]
	installNamespace      atomic.Pointer[string]   // the namespace in which SlimFaas is installed; may differ from home
	lastWatchedNamespaces atomic.Pointer[[]string] // the watched namespaces, as last reported by a leading scaler

	workers workerNames

	mu sync.Mutex
	// workloadsByTableName maps each name in the function table to its workload (name.namespace). The record
	// that announces a deletion has no workload, so ApplyTableChange finds it here.
	workloadsByTableName map[string]string
}

// NewResolver returns a Resolver for a function table. The table is published by the leading scaler: the one elected
// among the processes that watch and scale workloads. digest returns the summary that this scaler recently published
// along with the table, or nil. The Resolver uses only its list of the Kubernetes namespaces that are watched for
// functions.
func NewResolver(t *functiontable.Table, digest func() *wire.TableDigest) *Resolver {
	return &Resolver{table: t, latestTableDigest: digest, workloadsByTableName: map[string]string{}}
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

// HasHomeNamespace reports whether LoadHomeNamespace has found the home namespace.
func (r *Resolver) HasHomeNamespace() bool {
	_, ok := r.loadedHome()
	return ok
}

// LoadHomeNamespace reads the home namespace from the state machine, if it is recorded there and not loaded
// yet. The state machine has no field for it, so it is stored among the operators' replica count overrides,
// as an entry whose function name is homeMarkerPrefix plus the namespace.
func (r *Resolver) LoadHomeNamespace(m *fsm.Machine) {
	if r == nil || r.HasHomeNamespace() {
		return
	}
	for _, override := range m.Overrides() {
		if namespace, ok := strings.CutPrefix(override.Function, homeMarkerPrefix); ok {
			home := homeNamespace(namespace)
			r.home.Store(&home)
			return
		}
	}
}

// SetWatchedNamespaces records which namespaces the leading scaler watches.
func (r *Resolver) SetWatchedNamespaces(namespaces []string) {
	r.lastWatchedNamespaces.Store(&namespaces)
}

// watchedNamespaces returns the watched namespaces, or nil if no scaler has named them yet.
func (r *Resolver) watchedNamespaces() []string {
	if namespaces := r.latestTableDigest().GetNamespaces(); len(namespaces) > 0 {
		r.SetWatchedNamespaces(namespaces)
	}
	if last := r.lastWatchedNamespaces.Load(); last != nil {
		return *last
	}
	return nil
}

// soleWatchedNamespace returns the namespace whose workloads have short names (without a namespace) in the
// function table, or "" if several are watched. It assumes home until a scaler has named the watched
// namespaces.
func (r *Resolver) soleWatchedNamespace(home homeNamespace) string {
	switch watched := r.watchedNamespaces(); {
	case watched == nil:
		return string(home)
	case len(watched) == 1 && watched[0] != allNamespaces:
		return watched[0]
	default:
		return ""
	}
}

// ApplyTableChange updates the Resolver for a changed record of the function table, and must be called for
// each change. It returns the stored names whose Lookup may have changed.
func (r *Resolver) ApplyTableChange(record *wire.FunctionRecord) []string {
	name, currentWorkload := record.GetName(), record.GetWorkload()
	r.mu.Lock()
	previousWorkload := r.workloadsByTableName[name]
	if currentWorkload == "" {
		delete(r.workloadsByTableName, name)
	} else {
		ownNamespace := record.GetOwnNamespace()
		r.installNamespace.Store(&ownNamespace)
		r.workloadsByTableName[name] = currentWorkload
	}
	r.mu.Unlock()
	return slices.Compact([]string{name, r.StoredName(name, previousWorkload), r.StoredName(name, currentWorkload)})
}

// StoredName returns the stored name of the function whose record has this name and workload. workload is
// name.namespace on Kubernetes, and empty otherwise.
func (r *Resolver) StoredName(name, workload string) string {
	home, ok := r.loadedHome()
	if !ok || workload == "" {
		return name
	}
	return home.toStoredName(parseWorkload(workload))
}

// NamespaceOf returns the namespace of the workload whose calls are stored under storedName, or "" if there is none.
func (r *Resolver) NamespaceOf(m *fsm.Machine, storedName string) string {
	r.LoadHomeNamespace(m)
	home, _ := r.loadedHome()
	return home.toWorkload(storedName).namespace
}

// Lookup returns the function table entry of the function that receives the calls stored under storedName.
func (r *Resolver) Lookup(storedName string) (*functiontable.Entry, bool) {
	if e, ok := r.WorkloadOf(storedName); ok && !r.IsHeldAgainst(storedName, e.Record) {
		return e, true
	}
	// The name may belong to a function that is not a Kubernetes workload.
	e, ok := r.table.Get(storedName)
	if !ok || e.Record.GetWorkload() != "" {
		return nil, false
	}
	return e, true
}

// WorkloadOf returns the Kubernetes workload that has a stored name, even if workers hold that name.
func (r *Resolver) WorkloadOf(storedName string) (*functiontable.Entry, bool) {
	home, ok := r.loadedHome()
	if !ok {
		e, ok := r.table.Get(storedName)
		return e, ok && e.Record.GetWorkload() != ""
	}
	w := home.toWorkload(storedName)
	qualified := w.qualified()
	var found *functiontable.Entry
	for _, name := range []string{w.name, qualified} {
		// The function table briefly has both names after the watched namespaces change.
		e, ok := r.table.Get(name)
		if ok && e.Record.GetWorkload() == qualified && (found == nil || hasNewerVersion(e.Record, found.Record)) {
			found = e
		}
	}
	return found, found != nil
}

func hasNewerVersion(a, b *wire.FunctionRecord) bool {
	x, y := a.GetVersion(), b.GetVersion()
	return cmp.Or(cmp.Compare(x.GetEpoch(), y.GetEpoch()), cmp.Compare(x.GetSeq(), y.GetSeq())) > 0
}

// PublicName returns the name by which edges, scalers and operators know the calls of a stored name. It never
// returns the name of another function, because that function would be woken for the calls, and its access
// rules would apply.
func (r *Resolver) PublicName(storedName string) string {
	home, ok := r.loadedHome()
	if !ok {
		return storedName
	}
	if e, ok := r.Lookup(storedName); ok {
		return e.Record.GetName()
	}
	w := home.toWorkload(storedName)
	switch {
	case (w.namespace == "" || w.namespace == r.soleWatchedNamespace(home)) && !r.isNameInUse(w.name):
		return w.name
	case w.namespace != "" && !r.isNameInUse(w.qualified()):
		return w.qualified()
	default:
		// The usual forms are taken or would mislead, so use name@namespace.
		return w.name + namespaceSeparator + w.namespace
	}
}

// isNameInUse reports whether an edge finds a function under this name.
func (r *Resolver) isNameInUse(name string) bool {
	if _, ok := r.table.Get(name); ok {
		return true
	}
	e, ok := r.table.Get(parseWorkload(name).name)
	return (ok && e.Record.GetWorkload() == name) || r.IsShortNameInInstallNamespace(name)
}

// IsShortNameInInstallNamespace reports whether name is the short name of a workload that runs in the
// namespace where SlimFaas is installed, and that the function table lists as name.namespace.
func (r *Resolver) IsShortNameInInstallNamespace(name string) bool {
	if r == nil || r.installNamespace.Load() == nil {
		return false
	}
	qualified := workload{name, *r.installNamespace.Load()}.qualified()
	e, ok := r.table.Get(qualified)
	return ok && e.Record.GetWorkload() == qualified
}

// StoredNameFromPublic is the inverse of PublicName. A name that is not in the function table is ambiguous,
// since "a.b" may be a short name or name.namespace. It is read as name.namespace only if m has counted calls
// for that reading and none for the short name.
func (r *Resolver) StoredNameFromPublic(m *fsm.Machine, publicName string) string {
	r.LoadHomeNamespace(m)
	home, ok := r.loadedHome()
	if !ok || publicName == "" {
		return publicName
	}
	if e, ok := r.table.Get(publicName); ok {
		storedName := r.StoredName(publicName, e.Record.GetWorkload())
		if r.IsHeldAgainst(storedName, e.Record) {
			return unusedStoredName
		}
		return storedName
	}
	if strings.Contains(publicName, namespaceSeparator) {
		return home.toStoredName(home.toWorkload(publicName))
	}
	candidates := []string{home.toStoredName(workload{publicName, cmp.Or(r.soleWatchedNamespace(home), string(home))})}
	if w := parseWorkload(publicName); w.namespace != "" || home == "" {
		candidates = append(candidates, home.toStoredName(w))
	}
	for _, storedName := range candidates {
		if m.CountersOf(storedName) != (fsm.Counters{}) {
			return storedName
		}
	}
	return candidates[0]
}

// IsUnwatched reports whether a stored name belongs to a Kubernetes workload that is missing from the
// function table, and whose namespace is either unknown or not watched by the scaler.
func (r *Resolver) IsUnwatched(m *fsm.Machine, storedName string) bool {
	home, ok := r.loadedHome()
	if !ok {
		return false
	}
	_, found := r.Lookup(storedName)
	// A function that is served by workers (clients that connect to an edge) is not a Kubernetes workload.
	if found || r.watchedNamespaces() == nil || fsm.StateOf[*worker.State](m).HasFunction(storedName) {
		return false
	}
	namespace := home.toWorkload(storedName).namespace
	return namespace == "" || r.IsUnwatchedNamespace(namespace)
}

// IsUnwatchedNamespace reports whether a scaler has named the watched namespaces, and this is not one of them. The
// function table then says nothing about its workloads.
func (r *Resolver) IsUnwatchedNamespace(namespace string) bool {
	watched := r.watchedNamespaces()
	return watched != nil && !slices.Contains(watched, namespace) && !slices.Contains(watched, allNamespaces)
}
