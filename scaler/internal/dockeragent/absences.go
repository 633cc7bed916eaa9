package dockeragent

import (
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// absenceTimeout is how long a function outlasts its last original. An updater such as Watchtower removes a container
// before it creates the new one, and the engine does not tell that from `docker compose down`.
const absenceTimeout = 30 * time.Second

const absenceReason = "its container was removed, and calls wait up to 30 s for a new one"

// absence is a function that has lost its last original, and stays published as if it slept. Only the publisher knows
// it: to all other parts the service is gone, so its names and addresses pass on as usual.
type absence struct {
	key       workloadKey
	state     wire.LocalWorkload // its replicas are the clones that are still stopping
	addresses []names.Address    // the host names and ports that it had
	timer     *time.Timer
}

// withdraw publishes that w has no original left. The caller holds Driver.mu.
func (p *publisher) withdraw(w *workload) {
	remains := w.orphansToWire()
	a := p.absences[w.functionName]
	if a == nil {
		a = p.beginAbsence(w)
	}
	if a == nil {
		p.publishedState.PublishDeleted(remains)
		return
	}
	a.state.Replicas = append([]wire.LocalReplica{}, remains.Replicas...)
	p.publishedState.Publish(a.state)
}

// beginAbsence returns nil if no call could wait for w, or another function has taken its place.
func (p *publisher) beginAbsence(w *workload) *absence {
	last := p.publishedState.Workload(w.functionName)
	hasEnded := last.RanToCompletion && !last.StartsWhenCalled
	if last.Name == "" || last.ClaimedName != "" || len(last.SetupErrors) > 0 || hasEnded {
		return nil
	}
	a := &absence{
		key:       w.workloadKey,
		state:     absentState(&last),
		addresses: w.publishedAddresses,
	}
	for _, other := range p.inventory.workloadByName {
		if other != w && a.isClaimedBy(other, p.naming.entryOf(other)) {
			return nil
		}
	}
	a.timer = time.AfterFunc(absenceTimeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.absences[a.state.Name] == a {
			p.endAbsence(a)
		}
	})
	p.absences[a.state.Name] = a
	return a
}

// absentState returns what remains of a function's state. It keeps the access rules, but nothing that affects the
// replicas of other functions.
func absentState(last *wire.LocalWorkload) wire.LocalWorkload {
	state := wire.LocalWorkload{
		Name:        last.Name,
		Namespace:   last.Namespace,
		Annotations: maps.Clone(last.Annotations),
		Image:       last.Image,
	}
	for _, key := range []string{
		function.AnnotationDependsOn, function.AnnotationWakeGroup, function.AnnotationExclusiveGroup,
		function.AnnotationExclusiveMinStay, function.AnnotationExclusiveMaxWait, orchestrator.AnnotationFrozen,
	} {
		delete(state.Annotations, key)
	}
	state.IsAbsent = true
	state.DriverWarnings = []string{absenceReason}
	state.Project = last.Project
	state.Alias = last.Alias
	state.UnreachableReason = last.UnreachableReason
	state.SharesHostAddress = last.SharesHostAddress
	state.RefusedHosts = last.RefusedHosts
	state.RefusedPorts = last.RefusedPorts
	return state
}

// isClaimedBy reports whether another service asks for one of the absent function's names, or has got one of its
// addresses.
func (a *absence) isClaimedBy(w *workload, entry *names.Entry) bool {
	claimed := []string{entry.FunctionName(), entry.Alias()}
	if entry.Role == names.Pending {
		claimed = append(claimed, entry.ShortName)
	}
	if slices.Contains(claimed, a.state.Name) || (a.state.Alias != "" && slices.Contains(claimed, a.state.Alias)) {
		return true
	}
	return slices.ContainsFunc(w.grantedAddresses(), func(address names.Address) bool {
		return slices.Contains(a.addresses, address)
	})
}

// settleAbsences ends the absences that the publication of w ends: its own, and those whose place it takes.
func (p *publisher) settleAbsences(w *workload) {
	for name, a := range p.absences {
		switch {
		case a.key == w.workloadKey && name == w.functionName:
			a.timer.Stop()
			delete(p.absences, name)
			w.returnedAt = time.Now()
		case a.isClaimedBy(w, p.naming.entryOf(w)):
			p.endAbsence(a)
		}
	}
}

// endAbsence deletes the function, which fails the calls that wait for it.
func (p *publisher) endAbsence(a *absence) {
	a.timer.Stop()
	delete(p.absences, a.state.Name)
	p.publishedState.PublishDeleted(wire.LocalWorkload{
		Name:      a.state.Name,
		Namespace: a.state.Namespace,
		Replicas:  a.state.Replicas,
	})
}
