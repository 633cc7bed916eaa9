package cluster

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/history"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Hints is the former name of MessageFaults.
//
// Deprecated: Use MessageFaults.
type Hints = MessageFaults

// Mend is the former name of Heal.
//
// Deprecated: Use Heal.
func (b *BusLinks) Mend() {
	b.Heal()
}

// Harm is the former name of InjectFaults.
//
// Deprecated: Use InjectFaults.
func (b *BusLinks) Harm(h Hints) {
	b.InjectFaults(h)
}

// Agreed is the former name of WaitForAgreement.
//
// Deprecated: Use WaitForAgreement.
func (c *Cluster) Agreed(limit time.Duration) []history.Counters {
	return c.WaitForAgreement(limit)
}

// Settled is the former name of LeaderView.
//
// Deprecated: Use LeaderView.
func (c *Cluster) Settled() (*wire.ClusterResponse, error) {
	return c.LeaderView()
}

// OutsideAddress is the former name of ExternalAddress.
//
// Deprecated: Use ExternalAddress.
func OutsideAddress(t testing.TB) string {
	return ExternalAddress(t)
}

// Redirect is the former name of RewriteEnv.
//
// Deprecated: Use RewriteEnv.
func Redirect(variable string, expressions ...string) string {
	return RewriteEnv(variable, expressions...)
}

// FreeRange is the former name of ReservePortRange.
//
// Deprecated: Use ReservePortRange.
func FreeRange(t testing.TB, count int) int {
	return ReservePortRange(t, count)
}
