// Package hostdial dials host names for clients that retry, and that must move on quickly from a silent server.
//
// A net.Dialer with a short timeout never connects if DNS takes longer than that, or if a name's first address is
// silent. With a long one, a lost DNS query or a dead server keeps the client from the other servers.
package hostdial

import (
	"cmp"
	"context"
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
	latest     sync.Map                                        // the last lookupResult of each host
}

type lookupResult struct {
	ips []string
	err error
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

// resolve looks up a host. A slow lookup continues for the benefit of later dials, while this one uses the last result.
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
		d.latest.Store(host, lookupResult{ips, err})
		done <- lookupResult{ips, err}
	}()
	select {
	case result := <-done:
		return result
	case <-ctx.Done():
		return lookupResult{err: ctx.Err()}
	case <-time.After(d.Timeout):
	}
	if result, ok := d.latest.Load(host); ok {
		return result.(lookupResult)
	}
	return lookupResult{err: &net.DNSError{Err: "no response yet", Name: host, IsTimeout: true}}
}
