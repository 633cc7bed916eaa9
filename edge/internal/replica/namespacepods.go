package replica

import (
	"context"
	"net/netip"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// indexAddresses returns the expiry of each address of an identity, in Unix milliseconds or 0.
func indexAddresses(identity *wire.Identity) map[netip.Addr]int64 {
	if identity == nil {
		return nil
	}
	index := make(map[netip.Addr]int64, len(identity.GetAddresses()))
	for _, address := range identity.GetAddresses() {
		if addr, err := netip.ParseAddr(address.GetIp()); err == nil {
			index[addr.Unmap().WithZone("")] = address.GetExpiresUnixMs()
		}
	}
	return index
}

// runningPods returns the addresses that a record lists for the pods of its namespace. It leaves out stopping pods,
// whose addresses are about to be reassigned.
func runningPods(rec *wire.FunctionRecord) (addresses []netip.Addr) {
	for addr, expiresUnixMs := range indexAddresses(rec.GetNamespacePods()) {
		if expiresUnixMs == 0 {
			addresses = append(addresses, addr)
		}
	}
	return addresses
}

// IsNamespacePod reports whether addr belongs to a running pod of the function's Kubernetes namespace. Those are known
// only if one of its ports has AllowNamespace.
func (f *Function) IsNamespacePod(addr netip.Addr) bool {
	expiresUnixMs, ok := f.snapshot.Load().grants.namespacePods[addr.Unmap().WithZone("")]
	return ok && (expiresUnixMs == 0 || time.Now().UnixMilli() < expiresUnixMs)
}

// MayBeStartingPod reports whether a caller at addr could be a pod of the function's namespace that has started before
// its address reached the function table.
func (f *Function) MayBeStartingPod(addr netip.Addr) bool {
	return f.Record().GetNamespacePods().GetPending() && !f.IsNamespacePod(addr)
}

// WaitForPodAddress waits until MayBeStartingPod is false or ctx ends.
func (f *Function) WaitForPodAddress(ctx context.Context, addr netip.Addr) {
	for ctx.Err() == nil {
		changed := f.set.starting.changeSignal()
		if !f.MayBeStartingPod(addr) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
