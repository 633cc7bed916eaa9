// Package replica knows which replicas of a function may be called now, chooses one, and counts the call on it. It is built
// from table records and hints. Choosing takes no lock.
package replica

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Set is every function of the table, as this edge may call it. Safe for concurrent use.
type Set struct {
	loads *load.Tracker
	// Woken is called, outside locks, when a replica may have become usable or a paced call ended: parked requests look
	// again. Set it before the first Apply.
	Woken func(*Function) `json:"Woken"`
	// SlotsChanged is called, outside locks, when SlotReport has something new. Set it before the first Apply.
	SlotsChanged func() `json:"SlotsChanged"`

	epoch     atomic.Uint64                 // the highest of a record applied
	functions sync.Map                      // name → *Function; read without a lock
	hosts     atomic.Pointer[func() *hosts] // nil, or gives nil: no function has a host name
	neighbors sync.Map                      // netip.Addr of replicas and runs → []neighbor; read without a lock
	own       sync.Map                      // the names that records have given to the namespace of SlimFaas

	events eventIndex

	book slotBook

	suspicions atomic.Uint64

	arrivals arrivals // of runs whose address is not known yet

	mu   sync.Mutex       // guards writers of the maps
	jobs map[string]*view // what the table says of a job: where runs of it call from
}

// NewSet returns an empty set that counts on loads.
func NewSet(loads *load.Tracker) *Set {
	return &Set{loads: loads, jobs: map[string]*view{}}
}

// Get finds a function by its exact name.
func (s *Set) Get(name string) (*Function, bool) {
	f, ok := s.functions.Load(name)
	if !ok {
		return nil, false
	}
	return f.(*Function), true
}

// ByHost finds the function whose own a host name is: as in a Host header, a port is ignored.
func (s *Set) ByHost(host string) (name string, ok bool) {
	index := s.hosts.Load()
	if index == nil {
		return "", false
	}
	hosts := (*index)()
	if hosts == nil {
		return "", false
	}
	return hosts.find(function.HostName(host))
}

// hosts has the names of functions by the host names that are their own: by whole names, and by what follows the star
// of wildcards, as in .example.com.
type hosts struct{ exact, wild map[string]string }

// find the function whose a name is: an exact name first, then the longest wildcard.
func (h *hosts) find(host string) (name string, ok bool) {
	name, ok = h.exact[host]
	for i := 1; len(h.wild) > 0 && !ok && i < len(host); i++ {
		if host[i] == '.' {
			name, ok = h.wild[host[i:]]
		}
	}
	return name, ok
}

// reindex lets the next request that asks for a host name index them anew. A table of thousands comes at once, and nobody asks meanwhile.
func (s *Set) reindex() {
	index := sync.OnceValue(s.index)
	s.hosts.Store(&index)
}

// index the host names. Where two functions want one, the first by name has it.
func (s *Set) index() *hosts {
	all := &hosts{exact: map[string]string{}, wild: map[string]string{}}
	for _, f := range s.All() {
		for _, host := range f.Spec().Hosts {
			names := all.exact
			if suffix, star := strings.CutPrefix(host, "*"); star {
				names, host = all.wild, suffix
			}
			if _, taken := names[host]; !taken {
				names[host] = f.name
			}
		}
	}
	if len(all.exact)+len(all.wild) == 0 {
		return nil
	}
	return all
}

// All lists the functions by name.
func (s *Set) All() []*Function {
	var all []*Function
	for _, f := range s.functions.Range {
		all = append(all, f.(*Function))
	}
	slices.SortFunc(all, func(a, b *Function) int { return cmp.Compare(a.name, b.name) })
	return all
}

// Apply takes over a record, in the order the table applied them. spec is its decoded specification, nil with a deletion.
func (s *Set) Apply(rec *wire.FunctionRecord, spec *function.Specification) {
	f := s.apply(rec, spec)
	if f == nil {
		return
	}
	if len(f.Draining()) > 0 {
		f.load.Changed()
	}
	if f.Limited() {
		s.say(f.name) // what goes back with a replica, and what those that wait may have of a new one
	}
	if s.Woken != nil {
		s.Woken(f)
	}
}

// GetInOwnNamespace returns the workload with this short name in the namespace of SlimFaas, for a table that calls it
// name.namespace because several namespaces are watched.
func (s *Set) GetInOwnNamespace(name string) (*Function, bool) {
	for own := range s.own.Range {
		namespace, _ := own.(string)
		f, ok := s.Get(name + "." + namespace)
		if ok && f.Record().GetWorkload() == f.Name() && f.Record().GetOwnNamespace() == namespace {
			return f, true
		}
	}
	return nil, false
}

// Suspicions counts how often a replica was passed over from then on, because connections to it or calls of it failed.
func (s *Set) Suspicions() uint64 { return s.suspicions.Load() }

// Epoch is the highest epoch of the records applied; 0 before the first.
func (s *Set) Epoch() uint64 { return s.epoch.Load() }

func (s *Set) apply(rec *wire.FunctionRecord, spec *function.Specification) *Function {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() { s.epoch.Store(max(s.epoch.Load(), rec.GetVersion().GetEpoch())) }() // after: who reports it has applied it
	if own := rec.GetOwnNamespace(); own != "" {
		s.own.Store(own, nil)
	}
	if strings.HasPrefix(rec.GetName(), job.TablePrefix) {
		s.applyJob(rec, spec)
		return nil
	}
	f, _ := s.Get(rec.GetName())
	if rec.GetDeleted() || spec == nil {
		if f == nil {
			return nil
		}
		s.leave(f.view.Load())
		s.events.update(f, f.view.Load(), nil)
		f.apply(&wire.FunctionRecord{Name: rec.GetName(), Version: rec.GetVersion(), Deleted: true}, f.Spec())
		s.functions.Delete(rec.GetName())
		if len(f.Spec().Hosts) > 0 {
			s.reindex()
		}
		s.loads.Forget(rec.GetName())
		return f // its parked requests must hear that it is gone
	}
	fresh := f == nil
	if fresh {
		f = newFunction(rec.GetName(), s)
	}
	old := f.view.Load()
	f.apply(rec, spec)
	if fresh {
		s.events.update(f, nil, f.view.Load())
		s.functions.Store(rec.GetName(), f)
	} else {
		s.events.update(f, old, f.view.Load())
	}
	if !slices.Equal(old.spec.Hosts, spec.Hosts) {
		s.reindex()
	}
	s.addAddresses(f.view.Load())
	s.leave(old) // after: an address in both is known all the time
	return f
}

// Hint adds a replica that a scaler saw before the table did. It is used until a record with that replica or of a higher
// epoch comes, at most wire.ReplicaHintKept. A hint of an unknown function is ignored: access rules are in the record.
func (s *Set) Hint(m *wire.ReplicaHint) {
	f, ok := s.Get(m.GetFunction())
	if !ok || m.GetReplica().GetHost() == "" || len(m.GetReplica().GetPorts()) == 0 {
		return
	}
	s.mu.Lock()
	f.hint(m.GetReplica(), time.Now().Add(wire.ReplicaHintKept))
	s.mu.Unlock()
	if s.Woken != nil {
		s.Woken(f)
	}
}

func (s *Set) woken(f *Function) {
	if s.Woken != nil {
		s.Woken(f)
	}
}
