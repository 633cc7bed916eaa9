package call

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash/fnv"
	"net/http"
	"net/textproto"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// affinityCookie holds the token of the caller's replica (SlimFaas/SessionAffinity: cookie).
const affinityCookie = "slimfaas-replica"

// With header affinity, the edge prefixes the application's header value with a token and tokenSeparator.
const (
	tokenLength    = 16
	tokenSeparator = "~"
)

// replicaToken identifies one incarnation of a replica without revealing its name. Every edge computes the
// same token, so edges need no shared state.
func replicaToken(f *replica.Function, r *replica.Replica) string {
	sum := fnv.New64a()
	_, _ = sum.Write([]byte(f.Name() + "\x00" + r.IncarnationKey())) // a hash never fails
	return hex.EncodeToString(sum.Sum(nil))
}

// affinity implements SlimFaas/SessionAffinity for one call. A nil affinity means that any replica will do.
type affinity struct {
	kind       string // "cookie", "header" or "client"
	headerName string
	token      string // as sent by the caller; may be empty
}

// parseAffinity reads the caller's token, and returns nil if the function has no session affinity. It strips
// a token from the header value, because the token is not meant for the application.
func parseAffinity(r *http.Request, spec *function.Specification) *affinity {
	if spec.SessionAffinity == "" {
		return nil
	}
	kind, header, _ := strings.Cut(spec.SessionAffinity, ":")
	a := &affinity{kind: kind, headerName: textproto.CanonicalMIMEHeaderKey(header)}
	switch kind {
	case "cookie":
		if cookie, err := r.Cookie(affinityCookie); err == nil {
			a.token = cookie.Value
		}
	case "header":
		token, value, ok := strings.Cut(r.Header.Get(a.headerName), tokenSeparator)
		if ok && len(token) == tokenLength {
			a.token = token
			r.Header[a.headerName] = []string{value}
		}
	}
	return a
}

// pickReplica returns the replica that the caller is bound to, or nil if that replica is not usable now.
func (a *affinity) pickReplica(in *httpapi.Request) *replica.Replica {
	var best *replica.Replica
	var bestRank string
	for _, r := range in.Function.Replicas() {
		if !r.Usable() {
			continue
		}
		token := replicaToken(in.Function, r)
		if a.kind != "client" {
			if token == a.token {
				return r
			}
			continue
		}
		// Rendezvous hashing: the highest hash of caller and replica wins, so a new replica moves only the
		// callers for whom it ranks highest. Addresses differ only in their last characters, so the hash must
		// mix well.
		sum := sha256.Sum256([]byte(token + in.Caller.Addr.String()))
		if rank := string(sum[:]); best == nil || rank > bestRank {
			best, bestRank = r, rank
		}
	}
	return best
}

// reservePollInterval is the interval between attempts to reserve a replica that is at its concurrency limit.
const reservePollInterval = 20 * time.Millisecond

// leaseReplica leases the caller's replica, waiting up to timeout if it is at its concurrency limit. It
// returns false if there is no such replica, it goes away, or the wait ends.
func (a *affinity) leaseReplica(
	ctx context.Context, in *httpapi.Request, timeout time.Duration,
) (*replica.Lease, bool) {
	if a == nil {
		return nil, false
	}
	for began := time.Now(); ; {
		target := a.pickReplica(in)
		if target == nil || len(in.Function.PendingDependencies()) > 0 {
			return nil, false // the call waits like any other
		}
		if lease, ok := in.Function.Reserve(target.Name, load.Sync); ok {
			return lease, true
		}
		if time.Since(began) >= timeout {
			return nil, false
		}
		if !notify.Pause(ctx, reservePollInterval) {
			return nil, false
		}
	}
}

// responseHook returns a function that adds the token of the responding replica to the response header, or
// nil if no token is needed.
func (a *affinity) responseHook(r *http.Request, in *httpapi.Request) func(*replica.Replica, http.Header) {
	if a == nil || a.kind == "client" {
		return nil
	}
	// The cookie needs the function's path as the browser sees it, including any prefix added by a
	// proxy.
	proxyPrefix := (&header.Request{Header: r.Header, Proxied: in.Caller.ViaProxy}).ProxyPrefix()
	return func(responder *replica.Replica, response http.Header) {
		token := replicaToken(in.Function, responder)
		if a.kind == "header" {
			if value := response.Get(a.headerName); value != "" {
				response[a.headerName] = []string{token + tokenSeparator + value}
			}
			return
		}
		if token == a.token {
			return
		}
		cookie := http.Cookie{ //nolint:gosec // a Secure cookie would not be sent back over plain HTTP
			Name: affinityCookie, Value: token, Path: header.JoinPrefix(proxyPrefix, in.Prefix()), HttpOnly: true,
			Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode,
		}
		response["Set-Cookie"] = append(response["Set-Cookie"], cookie.String())
	}
}
