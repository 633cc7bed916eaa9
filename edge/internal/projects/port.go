package projects

import (
	"cmp"
	"encoding/json"
	"strings"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/edge/internal/route"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// IPv6Alias is the tag of a connection to the public port on ::1, for an edge that listens on 127.0.0.1. Some clients
// resolve localhost only to ::1. They count as 127.0.0.1, so that settings need not list both addresses.
type IPv6Alias struct{}

// Port is the port of a stack or project, and the tag of its connections (see httpserver.ConnTag).
type Port struct {
	names atomic.Pointer[wire.LocalProject]
	close func()
}

// StackTag returns the tag of the stack's own port, which translates no names.
func StackTag() *Port {
	p := &Port{}
	p.names.Store(&wire.LocalProject{})
	return p
}

// AdmitsAsInternal reports whether the programs of this machine are internal callers on the port. p may be nil.
func (p *Port) AdmitsAsInternal() bool { return p != nil && !p.names.Load().IsForUntrusted }

// TranslateRoute returns the route that the project means by r.
func (p *Port) TranslateRoute(r route.Route) route.Route {
	names := p.names.Load()
	return r.Renamed(names.Functions, names.Jobs)
}

// TranslateHost returns the host name that the project means by a Host header.
func (p *Port) TranslateHost(host string) string {
	return cmp.Or(p.names.Load().Hosts[function.NormalizeHost(host)], host)
}

// TranslateFunctions translates names in place, and reports whether any has changed. p may be nil.
func (p *Port) TranslateFunctions(names []string) (hasChanged bool) {
	if p == nil {
		return false
	}
	for i, name := range names {
		names[i] = function.ParseRef(name).Renamed(p.names.Load().Functions).String()
		hasChanged = hasChanged || names[i] != name
	}
	return hasChanged
}

// TranslateJobRequest translates DependsOn in the body that starts a job run. The queue reports an invalid body.
// p may be nil.
func (p *Port) TranslateJobRequest(body []byte) []byte {
	if p == nil {
		return body
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(body, &fields) != nil {
		return body
	}
	for key, value := range fields {
		var names []string
		if strings.EqualFold(key, "DependsOn") && json.Unmarshal(value, &names) == nil && p.TranslateFunctions(names) {
			fields[key], _ = json.Marshal(names) // neither can fail, because both were decoded from JSON
			body, _ = json.Marshal(fields)
		}
	}
	return body
}
