package access

import "net/netip"

// Settings are the edge's settings that decisions depend on.
type Settings struct {
	HasKeys                bool // EDGE_API_KEYS_FILE is set
	PublicData             bool // external callers may use /data
	PublicStreams          bool // external callers may read and administer public streams
	OpenWorkers            bool // anyone may connect as a worker
	OperatorRoutesOnPublic bool // the public port serves the operator routes too
}

// A Directory is a read-only view of the addresses of replicas and job runs. *replica.Set implements it.
type Directory interface {
	Trusts(netip.Addr) bool
	OwnerNameOf(netip.Addr) string
	NamespaceOf(netip.Addr) string
	NamespacesTrusting(netip.Addr) []string
	DataNamespaceOf(netip.Addr) (namespace string, ok bool)
	StreamNamespaceOf(netip.Addr) (namespace string, found, ok bool)
}

// Keys says which valid API keys a request had.
type Keys struct {
	Holder     string // the name of the caller key's holder
	IsOperator bool
}

// A Principal is the sender of one request or TCP connection, with all that Decide needs to know about it. The zero
// value is an anonymous external caller.
type Principal struct {
	Caller
	// KeyHolder is the name under which the caller's API key is listed, or empty if no valid key was sent.
	KeyHolder string

	settings Settings
	target   Target
	// hasOperatorKey is true if the principal is internal whatever its address is.
	hasOperatorKey bool
	// isLocalProcess is true if the connection is known to be that of a local function or job run, and isOtherProcess
	// if it is known not to be.
	isLocalProcess, isOtherProcess bool
	// directory is consulted only when a decision depends on it, so that a public call costs no look-up.
	directory Directory
}

// NewPrincipal combines what a caller's address and its keys grant.
func NewPrincipal(caller Caller, keys Keys, settings Settings, directory Directory) Principal {
	if keys.IsOperator {
		caller.isOperator = true
		caller.isInternal = true
	}
	return Principal{
		Caller:         caller,
		KeyHolder:      keys.Holder,
		settings:       settings,
		hasOperatorKey: keys.IsOperator,
		directory:      directory,
	}
}

// TCPPrincipal returns the client of a TCP port. A trusted proxy has no permissions there, because it cannot say for
// whom it connects.
func (r Rules) TCPPrincipal(peer netip.Addr, directory Directory) Principal {
	caller := r.Identify(Request{PeerAddr: peer})
	if caller.ViaTrustedProxy || r.hasProxyName(caller.Addr) {
		return Principal{Caller: Caller{Addr: caller.Addr, ViaTrustedProxy: true}}
	}
	caller.isInternal = caller.isInternal || (r.IsLocalStack && caller.isLocal)
	return Principal{Caller: caller, directory: directory}
}

// MayGainPermissions reports whether the principal would have more permissions if it turned out to be a replica or job
// run: one that has just started at its address, or a process of a local stack.
func (p *Principal) MayGainPermissions() bool {
	switch {
	case p.isInternal:
		return false
	case IsLocalhost(p.Addr):
		return p.MayBeLocalProcess()
	case p.ViaTrustedProxy:
		return false
	}
	return !p.fromWebPage || p.mayBeRelay
}

// MayBeLocalProcess reports whether the principal is external unless its connection is that of a local function or job
// run.
func (p *Principal) MayBeLocalProcess() bool {
	return p.LacksLocalPermissions() && !p.fromWebPage && !p.isOtherProcess
}

// RuleOutLocalProcess records that the principal's connection is not that of a local function or job run.
func (p *Principal) RuleOutLocalProcess() { p.isOtherProcess = true }

// TrustLocalProcess records that the principal's connection is that of a trusted local function or a job run. What it
// forwards for a web page or another machine stays external.
func (p *Principal) TrustLocalProcess() {
	if p.MayBeLocalProcess() {
		p.isInternal, p.isLocalProcess = true, true
	}
}

// isTrustedReplica reports whether the principal is a job run, or a replica of a trusted function.
func (p *Principal) isTrustedReplica() bool {
	if p.fromWebPage || p.directory == nil || p.isVisitor() {
		return false
	}
	return p.directory.Trusts(p.Addr)
}

// isInternalToAny reports whether the principal is internal in at least one namespace.
func (p *Principal) isInternalToAny() bool { return p.isInternal || p.isTrustedReplica() }

// isInternalTo reports whether the principal is internal to f. If f is nil, it must be internal in all namespaces.
func (p *Principal) isInternalTo(f Function) bool {
	if p.isInternal {
		return true
	}
	return f != nil && !p.fromWebPage && f.Trusts(p.Addr)
}

// operates reports whether the principal is an operator on a listener that serves operators.
func (p *Principal) operates() bool {
	if !p.isOperator {
		return false
	}
	return p.onInternalPort || p.settings.OperatorRoutesOnPublic
}

// lacksKey reports whether the edge has API keys, and the principal has sent none of them.
func (p *Principal) lacksKey() bool { return p.settings.HasKeys && p.KeyHolder == "" }

// trustingNamespaces returns the namespaces in which the principal is internal as a replica or job run.
func (p *Principal) trustingNamespaces() []string {
	if !p.isTrustedReplica() {
		return nil
	}
	return p.directory.NamespacesTrusting(p.Addr)
}
