package dockeragent

import (
	"cmp"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/scaler/agent/agentstate"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// publisher combines what the other parts know of a function into the state that scalers watch. Driver.mu guards it.
type publisher struct {
	mu             sync.Locker // Driver.mu, for timers
	log            *slog.Logger
	publishedState *agentstate.Functions
	own            *ownContainer
	execs          *execTracker
	inventory      *inventory
	naming         *naming
	dependencies   *dependencies

	vacantHosts []string            // as last published
	absences    map[string]*absence // by function name
}

// publish makes a function's state visible to the connected scalers, and logs new problems and
// warnings. The caller holds Driver.mu.
func (p *publisher) publish(w *workload) {
	if w.planner.IsOrphaned() {
		p.withdraw(w)
		return
	}
	p.settleAbsences(w)
	w.publishedAddresses = w.grantedAddresses()
	w.planner.IsOneShot = p.dependencies.graph().services[w.functionName].IsOneShot
	previousState, state := p.publishedState.Workload(w.functionName), w.toWire()
	p.dependencies.resolveDependsOn(w, state.Annotations)
	p.dependencies.dependOnNetworkOwner(w, state.Annotations)
	state.DriverWarnings = append(state.DriverWarnings, p.dependencies.dependentWarnings(w)...)
	if w.holdWarning != "" {
		state.DriverWarnings = append(state.DriverWarnings, w.holdWarning)
	}
	state.DriverWarnings = append(state.DriverWarnings, p.inventory.inspectWarnings(w)...)
	state.ReadyFor = p.dependencies.readyFor(w)
	state.FailedFor = p.dependencies.failedFor(w)
	state.RememberedDependsOn = p.dependencies.graph().rememberedDependencies(w.functionName)
	state.Project = w.project
	state.Alias = p.naming.entryOf(w).Alias()
	state.RefusedHosts, state.RefusedPorts = w.refusalsToWire()
	if w.role == names.Pending {
		state.ClaimedName = w.name
	}
	p.naming.recordSleep(w, &state)
	state.BusyReason = p.busyReason(w, time.Now())
	// Unlike Busy, this wakes no other function, and no exclusive group waits for it to end.
	state.NeededByDeployment = cmp.Or(w.deploymentNeed.Reason, p.inventory.sidecarReason(w))
	state.NeededByClient = p.dependencies.clientReason(w)
	state.HeldByDeployment = w.holdWarning
	state.AmbiguousNames = p.inventory.ambiguousNamesOf(w)
	p.describeReachability(w, &state)
	if p.publishedState.Publish(state) {
		p.logChanges(w, &previousState, &state)
	}
}

// logChanges logs the failures of replicas, the problems and the warnings that are new in state.
func (p *publisher) logChanges(w *workload, previousState, state *wire.LocalWorkload) {
	for _, r := range state.Replicas {
		alreadyLogged := slices.ContainsFunc(previousState.Replicas, func(old wire.LocalReplica) bool {
			return old.Name == r.Name && old.Detail == r.Detail
		})
		if r.State == wire.LocalBackoff && r.Detail != "" && !alreadyLogged {
			p.log.Warn("replica is not running", "fn", w.functionName, "replica", r.Name, "detail", r.Detail)
		}
	}
	if diagnostics := strings.Join(slices.Concat(state.SetupErrors, state.DriverWarnings),
		"\n"); diagnostics != w.loggedDiagnostics {
		w.loggedDiagnostics = diagnostics
		for _, problem := range state.SetupErrors {
			p.log.Error("function is misconfigured and will not be scaled", "fn", w.functionName, "problem", problem)
		}
		for _, warning := range state.DriverWarnings {
			p.log.Warn("function configuration warning", "fn", w.functionName, "warning", warning)
		}
	}
}

// busyReason describes the commands that keep w awake, or returns "". It does not quote them, because they may contain
// passwords. The caller holds Driver.mu.
func (p *publisher) busyReason(w *workload, now time.Time) string {
	if p.execs.hasCommand(w, now) {
		return "a command of docker exec is running, which keeps it awake for up to " +
			userinput.FormatDuration(compose.MaxTaskDuration)
	}
	if w.planner.DesiredReplicas() == 0 { // a command wakes nothing
		return ""
	}
	if p.dependencies.isNeededByOneOff(w, now) {
		return "a container of docker compose run depends on it, which keeps it awake for up to " +
			userinput.FormatDuration(compose.MaxTaskDuration)
	}
	return ""
}

// unpublish removes w's function at once, because it gets another name. The caller holds Driver.mu.
func (p *publisher) unpublish(w *workload) {
	p.publishedState.Delete(w.functionName)
	p.inventory.removeName(w)
}

// publishAssignment publishes the claimants that have changed, and the vacant hosts.
func (p *publisher) publishAssignment(result assignment) {
	// In this order, a host name that changes hands is always either vacant or some function's.
	slices.SortFunc(result.changed, func(a, b *workload) int { return len(a.refusals) - len(b.refusals) })
	p.publishVacantHosts(slices.Concat(p.vacantHosts, result.vacantHosts))
	for _, w := range result.changed {
		if p.inventory.isNamed(w) {
			p.publish(w)
		}
	}
	p.publishVacantHosts(result.vacantHosts)
}

// publishVacantHosts tells the scalers if hosts differ from the last ones. The caller holds Driver.mu.
func (p *publisher) publishVacantHosts(hosts []string) {
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	if !slices.Equal(hosts, p.vacantHosts) {
		p.vacantHosts = hosts
		p.publishedState.PublishVacantHosts(hosts)
	}
}
