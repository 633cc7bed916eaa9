// Package message holds a caller's request as a value, so that it can be stored, shared, and sent to a replica later.
// It is read within limits, and is sent at most once, unchanged, and once more where the function only wants another
// slash at the end of the path. Async calls and events both use it.
package message

import (
	"maps"
	"net"
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Headers of ours that a function receives with an async call. The case is upstream's, clients compare it.
const (
	HeaderElementID = "SlimFaas-Element-Id"
	HeaderLastTry   = "Slimfaas-Last-Try"
	HeaderTryNumber = "SlimFaas-Try-Number"
	// HeaderAcceptedAt is the time at which the call was accepted, in Unix milliseconds.
	HeaderAcceptedAt = "SlimFaas-Accepted-At"
)

// HeaderEvent names an event on its way to a worker, escaped as in a query.
const HeaderEvent = "Slimfaas-Event"

// hostField keeps the name by which a call was called. It stands among the stored fields, where net/http has none of that name.
const hostField = "Host"

// From makes the value of a request whose body was read. path and query are raw, and path stands behind the function's name. What
// functions are told of the caller is decided here, by the rules for sync calls; how the path and the Host look to a function is
// decided when it is called.
func From(r *http.Request, path, query string, body []byte, prefix string, viaProxy bool) *wire.StoredRequest {
	peer, _, _ := net.SplitHostPort(r.RemoteAddr) // empty where there is none, which says so
	request := header.Request{Header: r.Header, Host: r.Host, Peer: peer, Secure: r.TLS != nil, Proxied: viaProxy, Prefix: prefix}
	fields := newFields(len(r.Header) + forwarding)
	if r.Host != "" {
		fields.add(hostField, r.Host)
	}
	request.Fields(func(name, value string) {
		if name != "Expect" { // the body has been read
			fields.add(name, value)
		}
	})
	if query == "" && strings.HasSuffix(r.RequestURI, "?") {
		path += "?" // of an empty query, which is not the same as none
	}
	return &wire.StoredRequest{Method: r.Method, Path: path, Query: query, Headers: fields.sorted(), Body: body}
}

// forwarding is how many fields From adds itself, at most.
const forwarding = 6

// fields gathers header fields. Nearly all have one line, and these share their memory.
type fields struct {
	all   []*wire.Header
	room  []wire.Header
	lines []string
}

func newFields(most int) *fields {
	return &fields{all: make([]*wire.Header, 0, most), room: make([]wire.Header, most), lines: make([]string, 0, most)}
}

// add a line. The lines of one field come one after the other.
func (f *fields) add(name, value string) {
	n := len(f.all)
	if n > 0 && f.all[n-1].GetName() == name {
		f.all[n-1].Values = append(f.all[n-1].Values, value)
		return
	}
	f.lines = append(f.lines, value)
	field := &f.room[n]
	field.Name, field.Values = name, f.lines[n:n+1:n+1]
	f.all = append(f.all, field)
}

func (f *fields) sorted() []*wire.Header {
	slices.SortFunc(f.all, func(a, b *wire.Header) int { return strings.Compare(a.GetName(), b.GetName()) })
	return f.all
}

// answerHeaders are the fields of a function's answer that its caller reads later, sorted by name.
func answerHeaders(answer http.Header) []*wire.Header {
	var kept []*wire.Header
	for _, name := range slices.Sorted(maps.Keys(answer)) {
		if !header.Hop(name) && !header.Ours(name) && !header.Listed(answer["Connection"], name) && name != "Content-Length" {
			kept = append(kept, &wire.Header{Name: name, Values: answer[name]})
		}
	}
	return kept
}

// WithoutCredentials is the request without its caller's Authorization and Cookie.
func WithoutCredentials(stored *wire.StoredRequest) *wire.StoredRequest {
	return &wire.StoredRequest{
		Method: stored.GetMethod(), Path: stored.GetPath(), Query: stored.GetQuery(), Body: stored.GetBody(),
		Headers: slices.DeleteFunc(slices.Clone(stored.GetHeaders()), func(h *wire.Header) bool {
			return h.GetName() == "Authorization" || h.GetName() == "Cookie"
		}),
	}
}

// Target is a replica as a stored request goes to it.
type Target struct {
	Function string
	Spec     *function.Specification
	Address  string // host:port
	// Known says whether the replica may still be called; nil: nobody can tell.
	Known interface{ Usable() bool }
	// OnConnect, if not nil, is called when the replica has accepted the connection.
	OnConnect func()
}

// To is where the calls of a lease go.
func To(lease *replica.Lease) Target {
	return Target{
		Function: lease.Function.Name(), Spec: lease.Function.Spec(), Address: lease.Address, Known: lease.Replica,
		OnConnect: lease.MarkReached,
	}
}

// sight is what the function sees of a stored request, and where its caller finds the function.
type sight struct {
	host, path string
	told       string // X-Forwarded-Prefix; empty: there is none
	toldHost   string // X-Forwarded-Host; likewise
	followed   bool   // the path is not the caller's: the function wanted another slash at its end
	place      header.Place
}

// sees decides that for a target by the function's annotations of this moment: a call that failed for want of one is good after a
// redrive.
func (to Target) sees(stored *wire.StoredRequest) *sight {
	asked, told := value(stored, hostField), value(stored, "X-Forwarded-Prefix")
	prefix := ""
	if to.Spec.OwnsHost(asked) {
		prefix = header.Root
	}
	s := &sight{host: header.Host(to.Spec, asked, to.Address), path: stored.GetPath(), told: told}
	s.toldHost = value(stored, "X-Forwarded-Host")
	if !strings.HasPrefix(s.path, "/") {
		s.path = "/" + s.path
	}
	if seen, _ := header.Seen(to.Spec, to.Function, prefix, s.path); seen != s.path {
		s.told = strings.TrimSuffix(told, seen[:len(seen)-len(s.path)])
		s.path = seen
	}
	s.place = header.Place{Replica: to.Address, Host: asked, FixPaths: to.Spec.FixPaths}
	if s.told != header.Root {
		s.place.Prefix = s.told
	}
	return s
}

func value(stored *wire.StoredRequest, name string) string {
	for _, h := range stored.GetHeaders() {
		if h.GetName() == name && len(h.GetValues()) > 0 {
			return h.GetValues()[0]
		}
	}
	return ""
}

// head of the request to the replica. Path and query go out byte for byte. extra is set over the request's own fields.
func (s *sight) head(stored *wire.StoredRequest, extra http.Header) upstream.Head {
	target := s.path
	if query := stored.GetQuery(); query != "" {
		target += "?" + query
	}
	return upstream.Head{Method: stored.GetMethod(), Target: target, Host: s.host, Fields: func(yield func(name, value string)) {
		for _, h := range stored.GetHeaders() {
			name := textproto.CanonicalMIMEHeaderKey(h.GetName())
			if header.Hop(name) || name == hostField || name == "Content-Length" || name == "X-Forwarded-Prefix" || extra[name] != nil {
				continue
			}
			for _, value := range h.GetValues() {
				yield(name, value)
			}
		}
		if s.told != "" {
			yield("X-Forwarded-Prefix", s.told)
		}
		for name, values := range extra {
			for _, value := range values {
				yield(name, value)
			}
		}
	}}
}
