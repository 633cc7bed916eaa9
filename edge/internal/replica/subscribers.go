package replica

import (
	"slices"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/shared/function"
)

// eventIndex maps event names to the functions that subscribe to them, so that publishing need not scan all
// functions. It also tracks whether the functions span several namespaces, which publishing must know.
// Writers hold Set.mu; readers take no lock.
type eventIndex struct {
	subscribers              functionIndex          // by event name
	functionCountByNamespace map[string]int         // number of functions in each namespace
	namespaceOf              map[*Function]string   // the namespace under which each function is counted
	hasMultipleNamespaces    atomic.Bool            // there is more than one namespace
	hasQualifiedNames        atomic.Bool            // workloads are named name.namespace, so several are watched
	onlyNamespace            atomic.Pointer[string] // nil unless there is exactly one namespace
}

// Subscribers returns the functions that subscribe to an event, sorted by name. The caller must not modify the slice.
func (s *Set) Subscribers(event string) []*Function { return s.eventIndex.subscribers.lookup(event) }

// HasMultipleNamespaces reports whether the functions are in more than one namespace.
func (s *Set) HasMultipleNamespaces() bool { return s.eventIndex.hasMultipleNamespaces.Load() }

// SpansNamespaces reports whether callers may be in different namespaces. Unlike HasMultipleNamespaces, it counts
// watched namespaces that have only jobs, or no function yet.
func (s *Set) SpansNamespaces() bool {
	return s.HasMultipleNamespaces() || s.eventIndex.hasQualifiedNames.Load()
}

// update records that a function has changed. oldSnapshot is nil for a new function, and newSnapshot for a
// removed one.
func (e *eventIndex) update(f *Function, oldSnapshot, newSnapshot *functionSnapshot) {
	var subscriptions []function.Subscription
	if newSnapshot != nil {
		subscriptions = newSnapshot.spec.SubscribeEvents
	}
	for _, subscription := range subscriptions {
		e.subscribers.set(subscription.Name, f, true)
	}
	if oldSnapshot != nil {
		for _, old := range oldSnapshot.spec.SubscribeEvents {
			if !slices.ContainsFunc(subscriptions, func(s function.Subscription) bool { return s.Name == old.Name }) {
				e.subscribers.set(old.Name, f, false)
			}
		}
	}
	e.countNamespace(f, newSnapshot)
}

// countNamespace moves f to the namespace of newSnapshot in the counts, or removes it if newSnapshot is nil.
func (e *eventIndex) countNamespace(f *Function, newSnapshot *functionSnapshot) {
	if e.functionCountByNamespace == nil {
		e.functionCountByNamespace = map[string]int{}
		e.namespaceOf = map[*Function]string{}
	}
	if oldNamespace, wasCounted := e.namespaceOf[f]; wasCounted {
		delete(e.namespaceOf, f)
		e.functionCountByNamespace[oldNamespace]--
		if e.functionCountByNamespace[oldNamespace] == 0 {
			delete(e.functionCountByNamespace, oldNamespace)
		}
	}
	if newSnapshot != nil {
		e.namespaceOf[f] = newSnapshot.record.GetNamespace()
		e.functionCountByNamespace[newSnapshot.record.GetNamespace()]++
		if workload := newSnapshot.record.GetWorkload(); workload != "" {
			e.hasQualifiedNames.Store(workload == f.name)
		}
	}
	e.hasMultipleNamespaces.Store(len(e.functionCountByNamespace) > 1)
	var only *string
	if len(e.functionCountByNamespace) == 1 {
		for namespace := range e.functionCountByNamespace {
			only = &namespace
		}
	}
	e.onlyNamespace.Store(only)
}
