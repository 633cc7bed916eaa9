package synccall

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash/fnv"
	"net/http"
	"net/textproto"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// affinityCookie is the name of the cookie that binds a caller to a replica (a sticky session). Its value is
// a replicaToken. It is used if the annotation SlimFaas/SessionAffinity is "cookie".
const affinityCookie = "slimfaas-replica"

// With header affinity, the function returns its session ID in a header, which the caller sends back. The
// edge prefixes that header's value with a replicaToken and tokenSeparator in responses, and removes the
// prefix from requests.
const (
	// tokenLength is the length of a replicaToken, in hexadecimal digits.
	tokenLength    = 16
	tokenSeparator = "~"
)

// replicaToken returns an opaque ID of a replica, which changes when the replica restarts and does not reveal
// its name. Every edge computes the same token, so edges need no shared state.
func replicaToken(f *replica.Function, r *replica.Replica) string {
	hasher := fnv.New64a()
	_, _ = hasher.Write([]byte(f.Name() + "\x00" + r.IncarnationKey())) // a hash never fails
	return hex.EncodeToString(hasher.Sum(nil))
}

// affinity implements SlimFaas/SessionAffinity for one call, and keeps a caller with an NTLM or Negotiate login on
// its replica. A nil affinity means that any replica will do.
type affinity struct {
	boundReplica string // see proxy.BoundReplica; takes precedence over the session's replica
	mode         string // "cookie", "header", "client" for affinity by IP address, or empty
	headerName   string // the header that carries the session ID, in mode "header"
	cookieName   string // in mode "cookie"
	replicaToken string // as sent by the caller; may be empty
	// opensConnection is true if the request asks for a standing connection, which a draining replica never gets.
	opensConnection bool
}

// parseAffinity reads the caller's token, and returns nil if any replica will do. It strips
// a token from the header value, because the token is not meant for the application.
func parseAffinity(r *http.Request, info *httpapi.RequestInfo) *affinity {
	spec := info.Function.Spec()
	boundReplica := proxy.BoundReplica(r, info.Function, info.Caller.ViaProxy())
	if spec.SessionAffinity == "" && boundReplica == "" {
		return nil
	}
	kind, header, _ := strings.Cut(spec.SessionAffinity, ":")
	a := &affinity{boundReplica: boundReplica, mode: kind, headerName: textproto.CanonicalMIMEHeaderKey(header)}
	a.opensConnection = opensConnection(r)
	switch kind {
	case "cookie":
		a.cookieName = affinityCookieName(r, info)
		if cookie, err := r.Cookie(a.cookieName); err == nil {
			a.replicaToken = cookie.Value
		}
	case "header":
		token, value, ok := strings.Cut(r.Header.Get(a.headerName), tokenSeparator)
		if ok && len(token) == tokenLength {
			a.replicaToken = token
			r.Header[a.headerName] = []string{value}
		}
	}
	return a
}

// opensConnection reports whether a request asks for an upgraded connection or an event stream. A POST that accepts an
// event stream does not, because MCP clients send every call that way.
func opensConnection(r *http.Request) bool {
	if r.Header["Upgrade"] != nil || r.Header.Get("Mcp-Method") == "subscriptions/listen" {
		return true
	}
	return r.Method == http.MethodGet && slices.ContainsFunc(r.Header["Accept"], func(value string) bool {
		return strings.Contains(strings.ToLower(value), "text/event-stream")
	})
}

// affinityCookieName returns the name of the affinity cookie. Functions that are told apart by a path under one host
// name, or by a port, share the browser's cookies for /, so each of them needs a name of its own.
func affinityCookieName(r *http.Request, info *httpapi.RequestInfo) string {
	if spec := info.Function.Spec(); info.RoutedByHost && (len(spec.HostPaths) > 0 || !spec.OwnsHost(r.Host)) {
		return affinityCookie + "-" + info.Function.Name()
	}
	return affinityCookie
}

// pickReplica returns the replica that the caller is bound to, or nil if that replica does not take the call now.
func (a *affinity) pickReplica(info *httpapi.RequestInfo) *replica.Replica {
	if r := usableReplicaByKey(info.Function, a.boundReplica); r != nil {
		return r
	}
	var bestReplica *replica.Replica
	var bestRank string
	for _, r := range info.Function.Replicas() {
		if !r.Usable() && (a.opensConnection || !r.KeepsSessions()) {
			continue
		}
		token := replicaToken(info.Function, r)
		if a.mode != "client" {
			if token == a.replicaToken {
				return r
			}
			continue
		}
		// Rendezvous hashing: the highest hash of caller and replica wins, so a new replica moves only the
		// callers for whom it ranks highest. Addresses differ only in their last characters, so the hash must
		// mix well.
		sum := sha256.Sum256([]byte(token + info.Caller.Addr.String()))
		if rank := string(sum[:]); bestReplica == nil || rank > bestRank {
			bestReplica = r
			bestRank = rank
		}
	}
	return bestReplica
}

// usableReplicaByKey returns the replica with the given incarnation key, or nil if it is not usable or key is empty.
func usableReplicaByKey(f *replica.Function, key string) *replica.Replica {
	if key == "" {
		return nil
	}
	for _, r := range f.Replicas() {
		if r.IncarnationKey() == key && r.Usable() {
			return r
		}
	}
	return nil
}

// tryLeaseWithoutWake leases a replica for a non-waking request. It prefers the one on which the caller has a login.
func tryLeaseWithoutWake(r *http.Request, info *httpapi.RequestInfo, kind loadreport.Kind) (*replica.Lease, bool) {
	f := info.Function
	if bound := usableReplicaByKey(f, proxy.BoundReplica(r, f, info.Caller.ViaProxy())); bound != nil {
		if lease, ok := f.TryLeaseNamedReplica(bound.Name, kind); ok {
			return lease, true
		}
	}
	return f.TryLeaseReplica(kind, nil) // the nil filter excludes no replica
}

// leasePollInterval is the interval between attempts to lease a replica that is at its concurrency limit.
const leasePollInterval = 20 * time.Millisecond

// leaseReplica leases the caller's replica, waiting up to timeout if it is at its concurrency limit. It
// returns false if there is no such replica, it goes away, or the wait ends.
func (a *affinity) leaseReplica(
	ctx context.Context, info *httpapi.RequestInfo, timeout time.Duration,
) (*replica.Lease, bool) {
	if a == nil {
		return nil, false
	}
	for startedAt := time.Now(); ; {
		target := a.pickReplica(info)
		if target == nil || len(info.Function.PendingDependencies()) > 0 {
			return nil, false // the call falls back to waiting for any replica
		}
		if lease, ok := info.Function.TryLeaseForSession(target); ok {
			return lease, true
		}
		if time.Since(startedAt) >= timeout {
			return nil, false
		}
		if !notify.Sleep(ctx, leasePollInterval) {
			return nil, false
		}
	}
}

// responseHook returns a function that adds the token of the responding replica to the response header, or
// nil if no token is needed.
func (a *affinity) responseHook(r *http.Request, info *httpapi.RequestInfo) func(*replica.Replica, http.Header) {
	if a == nil || a.mode == "" || a.mode == "client" {
		return nil
	}
	// The cookie needs the function's path as the browser sees it, including any prefix added by a
	// proxy.
	proxyPrefix := (&header.Request{Header: r.Header, FromTrustedProxy: info.Caller.ViaTrustedProxy}).ProxyPrefix()
	return func(responder *replica.Replica, responseHeader http.Header) {
		token := replicaToken(info.Function, responder)
		if a.mode == "header" {
			if value := responseHeader.Get(a.headerName); value != "" {
				responseHeader[a.headerName] = []string{token + tokenSeparator + value}
			}
			return
		}
		if token == a.replicaToken {
			return
		}
		cookie := http.Cookie{ //nolint:gosec // a Secure cookie would not be sent back over plain HTTP
			Name:     a.cookieName,
			Value:    token,
			Path:     header.JoinPrefix(proxyPrefix, info.ForwardedPrefix()),
			HttpOnly: true,
			Secure:   r.TLS != nil,
			SameSite: http.SameSiteLaxMode,
		}
		responseHeader["Set-Cookie"] = append(responseHeader["Set-Cookie"], cookie.String())
	}
}
