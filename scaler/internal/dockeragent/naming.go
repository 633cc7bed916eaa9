package dockeragent

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/label"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/runs"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// naming knows under which names the services are functions and jobs, and keeps that in the names file. Driver.mu
// guards it.
type naming struct {
	stateDir  string // empty if nothing is saved
	namespace string
	log       *slog.Logger

	registry        names.Registry
	savedNames      []names.Entry // as last written to the names file
	hasUnsavedNames bool
	whyNotRestored  map[names.Service]string // for the services that a prune has removed permanently
}

// loadNaming returns the names that the previous agent has saved.
func loadNaming(o Options) (*naming, error) {
	n := &naming{
		stateDir:  o.StateDir,
		namespace: o.Namespace,
		log:       o.Log,
		registry:  names.Registry{},

		whyNotRestored: map[names.Service]string{},
	}
	return n, n.load()
}

// entryOf returns the names of a workload that has been added.
func (n *naming) entryOf(w *workload) *names.Entry { return n.registry[w.service()] }

// add names a service that has a container.
func (n *naming) add(service names.Service) {
	n.registry.Add(service, n.namespace)
	delete(n.whyNotRestored, service)
}

// addInitial names the workloads of the first sync in their order, and notes which services vanished while the agent
// was not running.
func (n *naming) addInitial(workloads []*workload) {
	exists := map[names.Service]bool{}
	for _, w := range workloads {
		exists[w.service()] = true
	}
	for service := range n.registry {
		if !service.IsJob() && !exists[service] {
			n.recordGone(service)
		}
	}
	for _, w := range workloads {
		n.add(w.service())
	}
}

// settle ends a function's claim to the short name of an absent owner.
func (n *naming) settle(claim wire.LocalClaim) { n.registry.Settle(claim.Function, claim.Granted) }

// release takes a short name from its absent owner, and returns the project that gets it. See names.Registry.Release.
func (n *naming) release(request wire.LocalRelease) (project string, err error) {
	return n.registry.Release(request.Name, request.Project)
}

// nameJobs takes all jobs that have a container, and returns them under their names. Among new jobs, the agent's own
// project takes precedence, and then the oldest container.
func (n *naming) nameJobs(found []*runs.Template, ownProject string) (named []*runs.Template) {
	slices.SortFunc(found, func(a, b *runs.Template) int {
		return cmp.Or(
			trueFirst(!a.IsBeingRecreated(), !b.IsBeingRecreated()),
			trueFirst(a.Service().Project == ownProject, b.Service().Project == ownProject),
			cmp.Compare(a.SourceContainer.Created, b.SourceContainer.Created),
		)
	})
	byService := map[names.Service]*runs.Template{}
	for _, t := range found {
		switch first := byService[t.Service()]; {
		case first == nil:
			byService[t.Service()] = t
		case !t.IsBeingRecreated():
			first.Problems = append(first.Problems,
				fmt.Sprintf("container %s has the same name and is ignored; give it a unique name with the label %s",
					t.SourceContainer.Name[1:], label.App))
		}
	}
	for service := range n.registry {
		if service.IsJob() && byService[service] == nil {
			n.recordGone(service)
		}
	}
	for _, t := range found {
		if entry := n.registry[t.Service()]; entry == nil || !entry.Exists() {
			n.add(t.Service())
			n.hasUnsavedNames = true
		}
	}
	n.flush()
	for service, t := range byService {
		named = append(named, t.WithNames(n.registry[service])...)
	}
	return named
}
