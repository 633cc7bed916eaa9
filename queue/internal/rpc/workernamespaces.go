package rpc

import (
	"cmp"
	"slices"
	"strings"

	workerfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// nameWorker gives a join the name and namespace under which its function is stored and listed. The name is the first
// of:
//
//  1. NAME, if workers of that namespace have it.
//  2. NAME.NAMESPACE, if workers of that namespace have it.
//  3. A new NAME.NAMESPACE, or a new NAME if namespaces are not apart.
//
// It returns why the worker must register later, or "".
func (p *workerPlan) nameWorker(state *workerfsm.State, j *wire.WorkerJoin) (retryReason string) {
	f, naming, rules := j.GetFunction(), j.GetNaming(), p.server.config.Table.NamespaceRules()
	j.Naming = nil
	requested := f.GetName()
	namespace := cmp.Or(f.GetNamespace(), p.homeNamespace)
	if rules.AreApart {
		namespace = cmp.Or(f.GetNamespace(), naming.GetEnvironment(), rules.Own)
	}
	hasName := func(name, namespace string) bool {
		owner, ok := state.NamespaceOf(name)
		return ok && owner == p.recordedNamespace(namespace)
	}
	name := environment.Called.Qualify(strings.TrimSuffix(requested, "."+namespace), namespace)
	switch registered := state.Worker(j.GetWorker().GetId()); {
	case registered != nil:
		name = registered.GetFunction()
		namespace, _ = state.NamespaceOf(name)
	case p.homeNamespace == "", hasName(requested, namespace):
		name = requested
	case hasName(name, namespace):
		if naming == nil {
			return "the function's name has a namespace, and the edge runs an older release"
		}
	case naming == nil, !rules.AreApart, !function.ValidName(name):
		name = requested
	case f.GetNamespace() == "" && hasName(requested, rules.Own) && state.HolderOf(requested) == f.GetHolder() &&
		mayHaveOwnedName(rules, namespace):
		// The name was registered while such a pod had no namespace of its own, and its calls wait under it.
		name, namespace = requested, rules.Own
	case f.GetHolder() == wire.ExternalWorkerHolder && hasNamesake(state, requested):
		return "the name is not available to external workers" // it would take the calls of unassigned callers
	}
	f.Name, j.Worker.Function, f.Namespace = name, name, p.recordedNamespace(namespace)
	return ""
}

// mayHaveOwnedName reports whether the pods of an environment count as the users of a name in SlimFaas's namespace. The
// record does not say which pods have registered it, and a preview's must not get production's calls.
func mayHaveOwnedName(rules environment.Rules, namespace string) bool {
	if rules.DefaultNamespace() != rules.Shared() {
		return namespace == rules.DefaultNamespace()
	}
	return !slices.Contains(rules.Previews, namespace)
}

// hasNamesake reports whether workers that are not external have a short name in any namespace.
func hasNamesake(state *workerfsm.State, shortName string) bool {
	for f := range state.Functions() {
		name, namespace := f.Record.GetName(), f.Record.GetNamespace()
		if strings.TrimSuffix(name, "."+namespace) == shortName && f.Record.GetHolder() != wire.ExternalWorkerHolder {
			return true
		}
	}
	return false
}
