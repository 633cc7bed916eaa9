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

// IsForwarding reports whether the principal is a replica or job run that passes another caller's request on. Its
// address then opens no path that a rule makes private, and replaces no API key.
//
// Only X-Forwarded-For shows that: the edge sets it on every request to a frontend, and proxies pass it on. Other signs
// of a proxy, such as HTTP/1.0, are also those of a function's own calls.
func (p *Principal) IsForwarding() bool {
	if !p.hasOwnForwardedFor || p.hasOperatorKey {
		return false
	}
	if p.onStackPort || p.isLocalProcess {
		return true
	}
	return p.directory != nil && p.directory.OwnerNameOf(p.Addr) != ""
}

// ForwardsTo reports whether the principal IsForwarding, and is internal to f.
func (p *Principal) ForwardsTo(f Function) bool { return p.IsForwarding() && p.isInternalTo(f) }

// passesRulesOf reports whether the private paths of f and its SlimFaas/RequireKey do not apply to the principal.
func (p *Principal) passesRulesOf(f Function) bool { return p.isInternalTo(f) && !p.IsForwarding() }

// MarkIfRelaying makes ViaProxy true for a replica whose request looks like that of a proxy or a browser, and so may be
// one of several users'. It grants nothing.
func (p *Principal) MarkIfRelaying(hasProxyMarks bool) {
	p.mayBeProxy = p.mayBeProxy || p.fromWebPage || hasProxyMarks
}
