package replica

import (
	"cmp"
	"errors"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Port is an edge port that the scaler has granted to a function. It is immutable.
type Port struct {
	Number      int
	ReplicaPort int  // 0 selects the replica's first port
	TCP         bool // raw TCP instead of HTTP
	ForService  bool // allocated for a Kubernetes Service, not requested with SlimFaas/Listen
	// ServiceHost is NAME.NAMESPACE of that Service.
	ServiceHost string
	// AllowFrom lists the networks that a TCP port admits besides internal callers.
	AllowFrom      []netip.Prefix
	AllowNamespace bool // also admit the pods of the function's namespace
	WakeOnData     bool // hold a TCP connection until its first byte before waking the function
	ProxyProtocol  bool // send a PROXY protocol header to the replica
	// GrantedIn is the version of the record that has the grant. While a port moves between two functions, both may
	// list it, and the newer grant takes precedence.
	GrantedIn *wire.Version
}

// portGrants is what a function's record says about its ports.
type portGrants struct {
	ports   []*Port
	tcpOnly bool
	// namespacePods is the result of indexAddresses for the pods of the function's namespace.
	namespacePods map[netip.Addr]int64
}

// newPortGrants returns the grants in rec, whose specification is spec.
func newPortGrants(rec *wire.FunctionRecord, spec *function.Specification) portGrants {
	if rec.GetDeleted() {
		return portGrants{}
	}
	next := portGrants{tcpOnly: spec.TCPOnly, namespacePods: indexAddresses(rec.GetNamespacePods())}
	for _, grant := range rec.GetPorts() {
		if grant.GetPort() == 0 || max(grant.GetPort(), grant.GetReplicaPort()) > math.MaxUint16 {
			continue
		}
		port := &Port{
			Number:         int(grant.GetPort()),
			ReplicaPort:    int(grant.GetReplicaPort()),
			TCP:            grant.GetTcp(),
			ForService:     grant.GetService() != "",
			WakeOnData:     grant.GetWakeOnData(),
			ProxyProtocol:  grant.GetProxyProtocol(),
			GrantedIn:      rec.GetVersion(),
			AllowNamespace: grant.GetAllowNamespace(),
		}
		if name, _, _ := strings.Cut(grant.GetService(), ":"); name != "" {
			port.ServiceHost = name + "." + rec.GetNamespace()
		}
		for _, text := range grant.GetAllowFrom() {
			if network, err := netip.ParsePrefix(text); err == nil { // an invalid entry admits nobody
				port.AllowFrom = append(port.AllowFrom, network)
			}
		}
		next.ports = append(next.ports, port)
	}
	return next
}

// Ports returns the function's edge ports. The caller must not modify them.
func (f *Function) Ports() []*Port { return f.snapshot.Load().grants.ports }

// Port returns the function's edge port with the given number, or nil.
func (f *Function) Port(number int) *Port {
	ports := f.Ports()
	if i := slices.IndexFunc(ports, func(p *Port) bool { return p.Number == number }); i >= 0 {
		return ports[i]
	}
	return nil
}

// IsTCPOnly reports whether the function has only TCP ports, and so cannot be called over HTTP.
func (f *Function) IsTCPOnly() bool { return f.snapshot.Load().grants.tcpOnly }

// ErrForbiddenTarget means that an edge port would lead to SlimFaas itself, or to a replica that has no address of its
// own.
var ErrForbiddenTarget = errors.New("the target is a port of SlimFaas, or the replica has no address of its own")

// UsePort directs the lease to the replica port behind an edge port. It does nothing if port is nil. After
// ErrForbiddenTarget, the replica must not be dialed.
//
// The dial cap and the record of failures describe the replica's first port. Failures on another port, which is called
// a secondary port, do not count towards them.
func (l *Lease) UsePort(port *Port) error {
	if port == nil {
		return nil
	}
	target := cmp.Or(port.ReplicaPort, l.Port)
	isOwn := l.Function.set.IsOwnAddress
	if l.IsWorker() || l.hasSharedAddress || (isOwn != nil && isOwn(l.Host, target)) {
		return ErrForbiddenTarget
	}
	if target != l.Port {
		redirected := *l.Replica
		redirected.Port, redirected.Address = target, net.JoinHostPort(l.Host, strconv.Itoa(target))
		l.Replica = &redirected
		l.usesSecondaryPort = true
		l.MarkConnected(true) // gives back the dial permit without raising the cap
	}
	return nil
}

// SpeaksH2C reports whether the call's port is declared to speak HTTP/2 without TLS. Only a main port can be.
func (l *Lease) SpeaksH2C() bool {
	return l.Function.Spec().H2C && !l.usesSecondaryPort && !l.IsWorker()
}

// MarkTCPEstablished records that the replica has accepted a raw TCP connection, which from now on counts as a stream.
// It ends the replica's warm-up, whose limit on open calls would block clients that keep their connections open.
func (l *Lease) MarkTCPEstablished() {
	l.Function.endWarmup(l.state)
	l.MarkResponded()
	l.MarkStreaming()
}
