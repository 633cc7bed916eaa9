package access

// A Target is the namespace to which a request for an event or stream is addressed. The zero value is none.
type Target struct {
	Namespace string
	// Shared is a namespace whose subscribers get the event too, unless its publisher is a replica or job run elsewhere.
	Shared string
	// IsApart is true if a replica or job run of another namespace is an external caller there.
	IsApart bool
}

// SetTarget addresses the principal's request to a namespace. It grants nothing: the principal keeps only the
// permissions that it has there.
func (p *Principal) SetTarget(action Action, target Target) {
	p.target = target
	if action != Publish || p.isOperator || p.directory == nil || !p.isVisitor() {
		return
	}
	// A replica or job run publishes nothing private in another namespace, even if its network is internal to all.
	if _, isReplica, ok := p.directory.StreamNamespaceOf(p.Addr); isReplica || !ok {
		p.isInternal = false
	}
}

// reaches reports whether the principal's event is addressed to the namespace of f.
func (p *Principal) reaches(f Function) bool {
	switch namespace := f.Namespace(); {
	case p.target.Namespace == "":
		return f.AcceptsEventsFrom(p.Addr)
	case namespace == p.target.Namespace:
		return true
	default:
		return namespace == p.target.Shared && f.AcceptsEventsFrom(p.Addr)
	}
}

// isVisitor reports whether the principal's address grants nothing in the namespace that its request is addressed to.
func (p *Principal) isVisitor() bool {
	return p.target.IsApart && p.directory.NamespaceOf(p.Addr) != p.target.Namespace
}
