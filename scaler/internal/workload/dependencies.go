package workload

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// ResolveDependencies returns the keys in v.Functions of the names in a DependsOn list that was written in namespace.
// As in cluster DNS, a short name means that namespace, and name.namespace is always valid.
// A name that matches no function is returned unchanged. The argument is not modified.
func (v *Snapshot) ResolveDependencies(namespace string, names []string) []string {
	var keys []string
	for _, name := range names {
		key := v.resolveDependency(namespace, name)
		if !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (v *Snapshot) resolveDependency(namespace, name string) string {
	// A namespace has no dot, but a workload's name may.
	if shortName, otherNamespace, ok := strings.CutLast(name, "."); ok {
		if key, ok := v.findWorkload(otherNamespace, shortName); ok {
			return key
		}
	}
	if key, ok := v.findWorkload(namespace, name); ok {
		return key
	}
	if key, ok := v.findWorkers(namespace, name); ok {
		return key
	}
	if key, ok := v.nameByAlias[name]; ok && v.Functions[name] == nil {
		return key
	}
	return name
}

// findWorkload returns the key of a workload, which includes the namespace only if several are watched.
func (v *Snapshot) findWorkload(namespace, name string) (key string, ok bool) {
	for _, key := range []string{name + "." + namespace, name} {
		f := v.Functions[key]
		if f != nil && f.Namespace == namespace && f.Kind != wire.KindWorker {
			return key, true
		}
	}
	return "", false
}

// findWorkers returns the key of the workers that a short name means in a namespace, if that key includes a namespace.
// Those in SlimFaas's own serve all while it has no workload.
func (v *Snapshot) findWorkers(namespace, name string) (key string, ok bool) {
	for _, candidate := range []string{namespace, v.sharedNamespace} {
		key = environment.Called.Qualify(name, candidate)
		if f := v.Functions[key]; f != nil && f.Kind == wire.KindWorker && f.Namespace == candidate {
			return key, true
		}
	}
	return "", false
}

// qualifyDependencies rewrites every DependsOn list to keys of v.Functions, so that readers need not resolve names.
func (v *Snapshot) qualifyDependencies() {
	for key, f := range v.Functions {
		resolved := v.ResolveDependencies(f.Namespace, f.Spec.DependsOn)
		if slices.Equal(resolved, f.Spec.DependsOn) {
			continue
		}
		updated, spec := *f, *f.Spec
		spec.DependsOn, updated.Spec = resolved, &spec
		v.Functions[key] = &updated
	}
}
