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
	header "github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/notify"
)

// affinityCookie tells which replica a caller stays with (SlimFaas/SessionAffinity: cookie).
const affinityCookie = "slimfaas-replica"

// markLength is the length of a mark. markEnd separates the mark from the application's own value.
const (
	markLength = 16
	markEnd    = "~"
)

// mark identifies one life of a replica without revealing a name. Every edge computes the same
// mark, so edges share and remember nothing.
func mark(f *replica.Function, r *replica.Replica) string {
	sum := fnv.New64a()
	_, _ = sum.Write([]byte(f.Name() + "\x00" + r.Life())) // a hash never fails
	return hex.EncodeToString(sum.Sum(nil))
}

// affinity ties a call to a replica. A nil affinity ties nothing.
type affinity struct {
	kind, header string
	mark         string // as sent by the caller; empty: none
}

// affinityOf reads the caller's mark. A mark in front of a header value is removed, because the
// mark is not meant for the application.
func affinityOf(r *http.Request, spec *function.Specification) *affinity {
	if spec.SessionAffinity == "" {
		return nil
	}
	kind, header, _ := strings.Cut(spec.SessionAffinity, ":")
	a := &affinity{kind: kind, header: textproto.CanonicalMIMEHeaderKey(header)}
	switch kind {
	case "cookie":
		if cookie, err := r.Cookie(affinityCookie); err == nil {
			a.mark = cookie.Value
		}
	case "header":
		shown, value, ok := strings.Cut(r.Header.Get(a.header), markEnd)
		if ok && len(shown) == markLength {
			a.mark = shown
			r.Header[a.header] = []string{value}
		}
	}
	return a
}

// replica returns the caller's replica, or nil if the replica may not be called now.
func (a *affinity) replica(in *httpapi.Request) *replica.Replica {
	var best *replica.Replica
	var most string
	for _, r := range in.Function.Replicas() {
		if !r.Usable() {
			continue
		}
		own := mark(in.Function, r)
		if a.kind != "client" {
			if own == a.mark {
				return r
			}
			continue
		}
		// The highest hash of caller and replica wins, so a new replica moves only the callers for
		// whom it ranks highest. Addresses differ only in their last characters, so the hash must
		// mix well.
		sum := sha256.Sum256([]byte(own + in.Caller.Addr.String()))
		if rank := string(sum[:]); best == nil || rank > most {
			best, most = r, rank
		}
	}
	return best
}

// againstLimit is the time between tries to reserve a replica that is at its limit of calls.
const againstLimit = 20 * time.Millisecond

// stay leases the caller's replica. If the function limits concurrent calls, the call waits for
// this replica. The result is false if there is no such replica or the replica went away.
func (a *affinity) stay(ctx context.Context, in *httpapi.Request, patience time.Duration) (*replica.Lease, bool) {
	if a == nil {
		return nil, false
	}
	for began := time.Now(); ; {
		own := a.replica(in)
		if own == nil || len(in.Function.Awaited()) > 0 {
			return nil, false // the call waits like any other
		}
		if lease, ok := in.Function.Reserve(own.Name, load.Sync); ok {
			return lease, true
		}
		if time.Since(began) >= patience {
			return nil, false
		}
		if !notify.Pause(ctx, againstLimit) {
			return nil, false
		}
	}
}

// answered returns a function that adds the answering replica's mark to the answer.
func (a *affinity) answered(r *http.Request, in *httpapi.Request) func(*replica.Replica, http.Header) {
	if a == nil || a.kind == "client" {
		return nil
	}
	// The cookie needs the function's path as the browser sees it, including any prefix added by a
	// proxy.
	before := (&header.Request{Header: r.Header, Proxied: in.Caller.ViaProxy}).PrefixBefore()
	return func(by *replica.Replica, answer http.Header) {
		own := mark(in.Function, by)
		if a.kind == "header" {
			if value := answer.Get(a.header); value != "" {
				answer[a.header] = []string{own + markEnd + value}
			}
			return
		}
		if own == a.mark {
			return
		}
		cookie := http.Cookie{ //nolint:gosec // Secure where the caller came by TLS: elsewhere browsers would not send it back
			Name: affinityCookie, Value: own, Path: header.JoinPrefix(before, in.Prefix()), HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode,
		}
		answer["Set-Cookie"] = append(answer["Set-Cookie"], cookie.String())
	}
}
