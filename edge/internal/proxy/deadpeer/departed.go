package deadpeer

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"

	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// Departed applies socket.SilenceTimeout to the connections of replicas that are no longer in service. It does not
// simply close them, because such a replica may still be finishing its calls.
type Departed struct {
	changed notify.Signal

	mu        sync.Mutex
	pending   replicaSet
	recovered replicaSet
}

// replicaSet holds addresses of replicas. Port 0 means all ports.
type replicaSet map[netip.AddrPort]bool

func (s replicaSet) contains(peer netip.AddrPort) bool {
	return s[peer] || s[netip.AddrPortFrom(peer.Addr(), 0)]
}

// watchedConn is a connection to a departed replica.
type watchedConn struct {
	peer netip.AddrPort
	// restoreKeepAlive undoes the fast probes of socket.AbortIfSilent, with which the kernel enforces the timeout.
	restoreKeepAlive func()
}

// NewDeparted returns a Departed, which works while Run does.
func NewDeparted() *Departed {
	return &Departed{changed: notify.NewSignal(), pending: replicaSet{}, recovered: replicaSet{}}
}

// Add watches the open connections to a replica. Port 0 means all ports. It does not block.
func (d *Departed) Add(replica netip.AddrPort) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending[replica] = true
	d.changed.Send()
}

// Remove gives the connections to a replica their usual timeouts back. It does not block.
func (d *Departed) Remove(replica netip.AddrPort) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.pending, replica)
	d.recovered[replica] = true
	d.changed.Send()
}

// Run checks the connections until ctx is done.
func (d *Departed) Run(ctx context.Context, log *slog.Logger) {
	watched := map[int]watchedConn{} // by descriptor
	for {
		if len(watched) == 0 {
			select {
			case <-ctx.Done():
			case <-d.changed:
			}
		}
		if !notify.Sleep(ctx, socket.CheckInterval) {
			return
		}
		d.mu.Lock()
		replicas := d.pending
		recovered := d.recovered
		d.pending = replicaSet{}
		d.recovered = replicaSet{}
		d.mu.Unlock()
		unwatch(recovered, watched) // first, because a replica may have departed again
		if err := findConnections(replicas, watched); err != nil {
			log.Warn("connections to a removed replica may stay open", "err", err)
		}
		for fd, conn := range watched {
			if peerOf(fd) != conn.peer || socket.AbortIfSilent(fd) {
				delete(watched, fd)
			}
		}
	}
}

// unwatch removes the connections to replicas from watched.
func unwatch(replicas replicaSet, watched map[int]watchedConn) {
	for fd, conn := range watched {
		if replicas.contains(conn.peer) && peerOf(fd) == conn.peer {
			conn.restoreKeepAlive()
			delete(watched, fd)
		}
	}
}
