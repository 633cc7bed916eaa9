package controller

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// syncEnvironments updates the records that say which pods belong to which environment, and returns those that changed.
func (t *leaderTerm) syncEnvironments(now time.Time) []*wire.FunctionRecord {
	lister, ok := t.Orchestrator.(orchestrator.EnvironmentLister)
	if !ok {
		return nil
	}
	before := t.publishedEnvironments
	t.publishedEnvironments = lister.Environments()
	records := t.Publisher.SetEnvironments(now, before, t.publishedEnvironments)
	return append(records, t.syncUnassignedAddresses(now, lister)...)
}

const (
	// lateAddressDelay is longer than an ordinary pod needs for its address, and shorter than edges hold a caller.
	lateAddressDelay = 2 * time.Second
	// unassignedAddressesInterval is the least time between two listings of the unassigned addresses.
	unassignedAddressesInterval = 500 * time.Millisecond
)

// syncUnassignedAddresses tells the edges which callers cannot be a pod whose address is late, and returns the record
// if it has changed. The lists grow with the cluster and change with every pod, so they are empty while no address is
// late. That of the pods which must not reach the default namespace is empty without one.
func (t *leaderTerm) syncUnassignedAddresses(
	now time.Time, lister orchestrator.EnvironmentLister,
) []*wire.FunctionRecord {
	if now.Sub(t.unassignedAddressesSyncedAt) < unassignedAddressesInterval {
		return nil
	}
	t.unassignedAddressesSyncedAt = now
	var known, released, pods []string
	if hasLateAddress(now, t.publishedEnvironments) {
		known, released = lister.UnassignedAddresses()
	}
	if rules := t.Publisher.NamespaceRules(); rules.AreApart && rules.DefaultNamespace() != rules.Own {
		pods = lister.UnassignedPods()
	}
	if !slices.Equal(pods, t.unassignedPods) {
		t.unassignedPods, t.packedUnassignedPods = pods, publisher.PackAddresses(pods)
	}
	return t.Publisher.SetUnassignedAddresses(known, released, t.packedUnassignedPods)
}

// hasLateAddress reports whether edges may refuse callers because of a pod that awaits its address.
func hasLateAddress(now time.Time, environments map[string]*orchestrator.Environment) bool {
	for _, e := range environments {
		for _, pod := range e.AwaitedPods {
			// The lists outlast the refusals, in case an edge's clock is behind.
			age := now.Sub(pod.PendingSince)
			if pod.PendingSince.IsZero() || (age > lateAddressDelay && age < 2*environment.NewPodTimeout) {
				return true
			}
		}
	}
	return false
}
