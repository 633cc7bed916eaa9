package httpserver

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

type roleKey struct{}

// CallerRole returns the role of the calling program (such as edge or scaler) as authenticated by
// RequireToken, or "" if the request did not pass through RequireToken.
func CallerRole(ctx context.Context) string {
	role, _ := ctx.Value(roleKey{}).(string)
	return role
}

// RequireToken authenticates requests by `Authorization: Bearer <token>`, and responds with 401 to all
// others. tokens maps each role (a kind of calling program, such as edge or scaler) to its token; a role with
// an empty token is never accepted. Over mutual TLS, the caller's certificate must also name the role, so
// that a stolen token is not enough. Authorization is left to next, which can call CallerRole.
func RequireToken(tokens map[string]string, next http.Handler) http.Handler {
	hashes := make(map[string][sha256.Size]byte, len(tokens))
	for role, token := range tokens {
		if token != "" {
			hashes[role] = sha256.Sum256([]byte(token))
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		presentedHash, callerRole := sha256.Sum256([]byte(token)), ""
		for role, roleHash := range hashes { // compare all hashes, so that timing reveals nothing about a token
			if subtle.ConstantTimeCompare(presentedHash[:], roleHash[:]) == 1 {
				callerRole = role
			}
		}
		if r.TLS != nil && !tlsconf.PeerHasName(r.TLS, callerRole) {
			callerRole = ""
		}
		if callerRole == "" || !strings.EqualFold(scheme, "Bearer") {
			w.Header().Set("WWW-Authenticate", "Bearer")
			w.Header().Set("Connection", "close") // a stale address may have led the caller to another installation
			problem.Write(w, problem.Problem{
				Type:   problem.TypeForbidden,
				Status: http.StatusUnauthorized,
				Detail: "This listener requires the bearer token of a SlimFaas component.",
			})
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), roleKey{}, callerRole)))
	})
}

// IsLoopbackAddr reports whether the listen address addr (host:port) is reachable only from this machine. Host
// names other than localhost are not resolved, and do not count as loopback.
func IsLoopbackAddr(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	ip := net.ParseIP(host)
	return strings.EqualFold(host, "localhost") || (ip != nil && ip.IsLoopback())
}

// RefuseInsecure returns an error if addr is reachable from other machines, unless insecure (a program's
// setting, such as QUEUE_INSECURE) allows that. Call it before listening without TLS for connections from
// other SlimFaas programs.
func RefuseInsecure(addr string, insecure bool) error {
	if insecure || IsLoopbackAddr(addr) {
		return nil
	}
	return fmt.Errorf("refusing to serve internal traffic unencrypted on %s, which other machines can reach: put "+
		"ca.crt, tls.crt and tls.key into the secrets directory, listen on 127.0.0.1, or allow it with …_INSECURE=true "+
		"where the network is trusted", addr)
}

// PeerPolicy says how a program may connect to other SlimFaas programs.
type PeerPolicy struct {
	Program  string // such as "edge"; its settings begin with this name
	HasTLS   bool
	Insecure bool // allows unencrypted connections to other machines
}

// CheckURLs returns an error if one of the URLs is malformed, or would be used without TLS although TLS is required.
// sendsPlaintextRemotely is true if Insecure has allowed an unencrypted connection to another machine.
func (p PeerPolicy) CheckURLs(urls []string) (sendsPlaintextRemotely bool, err error) {
	prefix := strings.ToUpper(p.Program)
	advice := "put ca.crt, tls.crt and tls.key into " + prefix + "_SECRETS_DIR"
	var errs []error
	for _, raw := range urls {
		u, err := url.Parse(strings.TrimSpace(raw))
		switch {
		case err != nil || u.Host == "":
			errs = append(errs, fmt.Errorf("invalid address %q: expected scheme://host:port", raw))
		case p.HasTLS:
		case u.Scheme == "https" || u.Scheme == "tls":
			errs = append(errs, fmt.Errorf("%s requires TLS: %s", raw, advice))
		case IsLoopbackAddr(u.Host):
		case p.Insecure:
			sendsPlaintextRemotely = true
		default:
			errs = append(errs, fmt.Errorf("refusing to send the %s's token unencrypted to %s on another machine: %s, "+
				"or allow it with %s_INSECURE=true where the network is trusted", p.Program, u.Host, advice, prefix))
		}
	}
	return sendsPlaintextRemotely, errors.Join(errs...)
}
