package deadpeer

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"

	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/socket"
)

// Departed applies socket.SilenceTimeout to the connections of replicas that are no longer in service. It does not
// simply close them, because such a replica may still be finishing its calls.
type Departed struct {
	added notify.Signal

	mu      sync.Mutex
	pending map[netip.AddrPort]bool
}

// NewDeparted returns a Departed, which works while Run does.
func NewDeparted() *Departed {
	return &Departed{added: notify.NewSignal(), pending: map[netip.AddrPort]bool{}}
}

// Add watches the open connections to a replica. Port 0 means all ports. It does not block.
func (d *Departed) Add(replica netip.AddrPort) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending[replica] = true
	d.added.Send()
}

// Run checks the connections until ctx is done.
func (d *Departed) Run(ctx context.Context, log *slog.Logger) {
	watched := map[int]netip.AddrPort{} // the peer of each descriptor
	for {
		if len(watched) == 0 {
			select {
			case <-ctx.Done():
			case <-d.added:
			}
		}
		if !notify.Sleep(ctx, socket.CheckInterval) {
			return
		}
		d.mu.Lock()
		replicas := d.pending
		d.pending = map[netip.AddrPort]bool{}
		d.mu.Unlock()
		if err := findConnections(replicas, watched); err != nil {
			log.Warn("connections to a removed replica may stay open", "err", err)
		}
		for fd, peer := range watched {
			if peerOf(fd) != peer || socket.AbortIfSilent(fd) {
				delete(watched, fd)
			}
		}
	}
}
