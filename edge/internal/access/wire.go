package access

import "github.com/slimfaas/slimfaas/shared/wire"

// Only the queue knows the visibility and namespace of jobs and streams, and it keeps the data and the workers' names
// of each namespace apart. This file has all the forms in which the edge describes a principal to it.

// Kind selects the quota of the queue that a call counts against.
func (p *Principal) Kind() wire.CallerKind {
	if p.isInternalToAny() {
		return wire.CallerKind_CALLER_KIND_INTERNAL
	}
	return p.externalKind()
}

func (p *Principal) externalKind() wire.CallerKind {
	if p.KeyHolder != "" {
		return wire.CallerKind_CALLER_KIND_KEY
	}
	return wire.CallerKind_CALLER_KIND_OUTSIDE
}

// JobCaller describes the principal of an action on jobs. neighbor restricts kind to the namespaces that trust a
// replica or job run, and is nil if kind applies in all of them.
func (p *Principal) JobCaller(action Action) (kind wire.CallerKind, neighbor *wire.JobNeighbor) {
	if p.isInternal || p.supervises(action) { // the queue shows private jobs only to internal callers
		return wire.CallerKind_CALLER_KIND_INTERNAL, nil
	}
	namespaces := p.trustingNamespaces()
	switch {
	case len(namespaces) == 0 && p.operates(): // not anonymous, and so may set the variables that a job defines
		return wire.CallerKind_CALLER_KIND_KEY, nil
	case len(namespaces) == 0:
		return p.externalKind(), nil
	}
	return wire.CallerKind_CALLER_KIND_INTERNAL, &wire.JobNeighbor{
		Namespaces:    namespaces,
		KindElsewhere: p.externalKind(),
		LockedOut:     p.lacksKey() && action != ListJobs,
	}
}

// JobLookup asks which job a name means to the principal. Its namespace selects among namesakes, and grants nothing.
func (p *Principal) JobLookup(name string) *wire.JobLookup {
	lookup := &wire.JobLookup{Name: name}
	if namespace := p.Namespace(); namespace != "" {
		lookup.CallerNamespaces = []string{namespace}
	}
	return lookup
}

// Namespace returns the namespace in which the principal runs, whatever its permissions, or "" for an unassigned
// caller.
func (p *Principal) Namespace() string {
	if p.directory == nil {
		return ""
	}
	return p.directory.NamespaceOf(p.Addr)
}

// StreamCaller describes the principal of an action on streams. ok is false if its namespace is not known.
func (p *Principal) StreamCaller() (caller *wire.StreamCaller, ok bool) {
	caller = &wire.StreamCaller{
		Operator:             p.operates(),
		Internal:             p.isInternal,
		Trusted:              p.isTrustedReplica(),
		PublicAdministration: p.settings.PublicStreams,
		CreatesPublic:        p.settings.PublicData,
	}
	if p.directory == nil || p.isVisitor() {
		return caller, true
	}
	caller.Environment = p.Namespace()
	caller.Namespace, caller.InNamespace, ok = p.directory.StreamNamespaceOf(p.Addr)
	return caller, ok
}

// Publisher returns what the edges that deliver the principal's event or stream message must know about it.
func (p *Principal) Publisher(isExternal bool) *wire.Publisher {
	publisher := &wire.Publisher{External: isExternal, Forwarded: p.IsForwarding()}
	if publisher.GetExternal() || publisher.GetForwarded() {
		publisher.Keys = &wire.PublisherKeys{Holder: p.KeyHolder, UsesAnyAddress: p.usesAnyAddress()}
	}
	return publisher
}

// EventPublisher returns the Publisher of an event. A replica's event reaches one namespace, so one value holds for all
// subscribers.
func (p *Principal) EventPublisher() *wire.Publisher { return p.Publisher(!p.isInternalToAny()) }

// DataNamespace returns the namespace of the principal's data, which is empty for SlimFaas's own. ok is false if it is
// not known.
func (p *Principal) DataNamespace() (namespace string, ok bool) {
	if p.settings.PublicData || p.fromWebPage || p.directory == nil {
		return "", true
	}
	namespace, ok = p.directory.DataNamespaceOf(p.Addr)
	// An address that has lost its owner since the decision must not fall back to SlimFaas's own namespace.
	return namespace, ok && p.isInternalToAny()
}

// WorkerNamespace returns the namespace in which a trusted replica or a job run registers as a worker. isReplica is
// false for any other principal.
func (p *Principal) WorkerNamespace() (namespace string, isReplica bool) {
	if namespaces := p.trustingNamespaces(); len(namespaces) > 0 {
		return namespaces[0], true
	}
	return "", false
}
