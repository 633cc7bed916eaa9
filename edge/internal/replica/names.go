package replica

import (
	"cmp"
	"strings"

	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// shortWorkerName returns the name that a function's workers have registered, or "" if the record is not that of
// workers.
func shortWorkerName(rec *wire.FunctionRecord) string {
	if rec.GetKind() != wire.KindWorker {
		return ""
	}
	return strings.TrimSuffix(rec.GetName(), "."+rec.GetNamespace())
}

// updateWorkerIndex records that a function's record has changed. rec is nil for a removal. s.mu must be held.
func (s *Set) updateWorkerIndex(f *Function, old, rec *wire.FunctionRecord) {
	before, after := shortWorkerName(old), shortWorkerName(rec)
	if before != "" && before != after {
		s.workersByShortName.set(before, f, false)
	}
	if after != "" {
		s.workersByShortName.set(after, f, true)
	}
}

// GetByFullName finds a function by NAME.NAMESPACE, while the table lists workloads in that form.
func (s *Set) GetByFullName(name string) (*Function, bool) {
	shortName, namespace, ok := strings.CutLast(name, ".")
	if !ok {
		return nil, false
	}
	if f, ok := s.Get(name); ok && f.Namespace() == namespace {
		return f, true
	}
	for _, f := range s.workersByShortName.lookup(strings.ToLower(shortName)) {
		if strings.EqualFold(f.Namespace(), namespace) {
			return f, true
		}
	}
	return nil, false
}

// ResolveShortName returns the function that a short name means to a caller in a namespace, which is "" for an
// unassigned caller. Of other namespaces' workers, only those count that mayUse accepts. If the name means no function,
// ambiguous may list the namespaces among which the caller must choose.
//
// An unassigned caller gets a workload of SlimFaas's own namespace first, then workers, and last a workload of the
// default namespace.
func (s *Set) ResolveShortName(name, caller string, mayUse func(*Function) bool) (f *Function, ambiguous []string) {
	rules, workers := s.NamespaceRules(), s.workersByShortName.lookup(strings.ToLower(name))
	workerIn := func(namespace string) *Function {
		for _, f := range workers {
			if f.Namespace() == namespace {
				return f
			}
		}
		return nil
	}
	workloadIn := func(namespace string) *Function {
		if f, ok := s.Get(name + "." + namespace); ok && !f.HasWorkers() && workerIn(namespace) == nil {
			return f
		}
		return nil
	}
	if f := workloadIn(cmp.Or(caller, rules.Own)); f != nil {
		return f, nil
	}
	var candidates []string
	for _, f := range workers {
		if f.Namespace() == caller || mayUse(f) {
			candidates = append(candidates, f.Namespace())
		}
	}
	namespace, ambiguous := rules.Resolve(environment.Called, caller, candidates)
	isUnassigned := caller == "" || caller == rules.Shared()
	if namespace == "" && isUnassigned && rules.AreApart && rules.Default != "" &&
		rules.IsOpenToUnassigned(rules.Default) {
		return workloadIn(rules.Default), nil
	}
	return workerIn(namespace), ambiguous
}

// Any is a filter that accepts every function.
func Any(*Function) bool { return true }

// Namespace returns the function's namespace.
func (f *Function) Namespace() string { return f.Record().GetNamespace() }
