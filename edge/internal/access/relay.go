package access

import "github.com/slimfaas/slimfaas/shared/function"

// relaysTo reports whether the principal is a replica that may pass its own callers' requests on to a port of f, as a
// frontend does for its backend. A trusted proxy is not, because its requests have the permissions of its client.
func (p *Principal) relaysTo(f Function) bool {
	return p.mayBeRelay && f != nil && f.TrustsRelay(p.Addr)
}

// hasPrivateRule reports whether a private path is, or may have been meant to be, covered by a rule of its own.
func hasPrivateRule(spec *function.Specification, path string) bool {
	return spec.HasUnclearRules || spec.IsExplicitlyPrivate(path)
}

// RelayBypassesRule reports whether a call that a replica relays meets a private path or a required key. Such a rule
// stops only browsers there, because the requests of other clients cannot be told from the replica's own.
// It must follow MarkIfRelaying.
func (p *Principal) RelayBypassesRule(r Resource) bool {
	asBrowser := Principal{Caller: p.Caller, KeyHolder: p.KeyHolder}
	asBrowser.fromWebPage = true
	asBrowser.isInternal = p.isOperator // on a port, only by an operator key
	return p.mayBeProxy && p.relaysTo(r.Function) && Decide(&asBrowser, Call, r) != Allow
}

// MarkIfRelaying makes ViaProxy true for a replica whose request looks like that of a proxy or a browser, and so may be
// one of several users'. It grants nothing.
func (p *Principal) MarkIfRelaying(hasProxyMarks bool) {
	p.mayBeProxy = p.mayBeProxy || p.fromWebPage || hasProxyMarks
}
