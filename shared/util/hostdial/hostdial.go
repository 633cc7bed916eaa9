// Package hostdial dials host names for clients that retry, and that must move on quickly from a silent server.
//
// A net.Dialer with a short timeout never connects if DNS takes longer than that, or if a name's first address is
// silent. With a long one, a lost DNS query or a dead server keeps the client from the other servers.
//
// While DNS is slow or fails, a dial uses the addresses that it gave last. They may belong to another server by then,
// which the caller's handshake must notice.
package hostdial

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// lookupTimeout bounds a lookup that has outlasted its dial.
const lookupTimeout = 30 * time.Second

// Dialer dials a small set of servers. It is safe for concurrent use.
type Dialer struct {
	// Timeout limits the wait for DNS, and then the attempts on all addresses together.
	Timeout time.Duration
	// Shuffle tries the addresses in random order, for names that stand for several servers.
	Shuffle bool

	lookupHost func(context.Context, string) ([]string, error) // nil means the default resolver
	latest     sync.Map                                        // the last lookupResult that it has used for each host
}

// answers holds the last lookupResult of each host for which DNS has given addresses or "no such host". All dialers
// share it, because one of them may need a host for the first time during an outage.
var answers sync.Map

type lookupResult struct {
	ips []string
	err error
}

// isAnswer reports whether DNS has said which addresses the host has, or that it has none.
func (r lookupResult) isAnswer() bool {
	failure, isDNSError := errors.AsType[*net.DNSError](r.err)
	return r.err == nil || (isDNSError && failure.IsNotFound)
}

// DialContext connects to the first of a host's addresses that responds within its share of the timeout.
func (d *Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	result := d.resolve(ctx, host)
	if result.err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: result.err}
	}
	d.latest.Store(host, result)
	ips := slices.Clone(result.ips)
	if d.Shuffle {
		rand.Shuffle(len(ips), func(i, j int) { ips[i], ips[j] = ips[j], ips[i] })
	}
	var firstErr error
	for _, ip := range ips {
		dialer := socket.Dialer{Dialer: net.Dialer{Timeout: d.Timeout / time.Duration(len(ips))}}
		conn, err := dialer.DialContext(ctx, network, net.JoinHostPort(ip, port))
		if err == nil {
			return conn, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, firstErr
}

// HasSeveralAddresses reports whether a dialed host name has several addresses of one IP version, and so stands for
// several servers.
func (d *Dialer) HasSeveralAddresses() (found bool) {
	d.latest.Range(func(_, result any) bool {
		ips := result.(lookupResult).ips
		ipv6 := slices.DeleteFunc(slices.Clone(ips), func(ip string) bool { return !strings.Contains(ip, ":") })
		found = len(ipv6) > 1 || len(ips)-len(ipv6) > 1
		return !found
	})
	return found
}

// resolve looks up a host. If that fails or is slow, it returns the last answer. A slow lookup continues for the
// benefit of later dials.
func (d *Dialer) resolve(ctx context.Context, host string) lookupResult {
	if host == "" || net.ParseIP(host) != nil {
		return lookupResult{ips: []string{host}}
	}
	lookupHost := d.lookupHost
	if lookupHost == nil {
		lookupHost = net.DefaultResolver.LookupHost // unlike LookupIP, it does not join a query that may be lost
	}
	done := make(chan lookupResult, 1)
	go func() {
		lookupCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookupTimeout)
		defer cancel()
		ips, err := lookupHost(lookupCtx, host)
		if err == nil && len(ips) == 0 {
			err = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		}
		result := lookupResult{ips, err}
		if result.isAnswer() {
			answers.Store(host, result)
		}
		done <- result
	}()
	result := lookupResult{err: &net.DNSError{Err: "no response yet", Name: host, IsTimeout: true}}
	select {
	case result = <-done:
	case <-ctx.Done():
		return lookupResult{err: ctx.Err()}
	case <-time.After(d.Timeout):
	}
	if last, ok := answers.Load(host); ok && !result.isAnswer() {
		return last.(lookupResult)
	}
	return result
}
