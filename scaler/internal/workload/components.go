package workload

import (
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// These limits keep the table's digest, which carries the failures, small.
const (
	maxHelperFailures = 20
	maxFailureBytes   = 600
)

// setComponent records the state of a component. The caller holds mu.
func (s *Set) setComponent(component orchestrator.Component) {
	s.componentAlive[component.Name] = component.Alive
	delete(s.helperFailures, component.Name)
	if reason := component.Failure; reason != "" {
		s.helperFailures[component.Name] = strings.ToValidUTF8(reason[:min(len(reason), maxFailureBytes)], "")
	}
}

// HelperFailures returns the helper processes that have crashed, in order of name.
func (s *Set) HelperFailures() (failures []*wire.HelperFailure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := slices.Sorted(maps.Keys(s.helperFailures))
	for _, name := range names[:min(len(names), maxHelperFailures)] {
		failures = append(failures, &wire.HelperFailure{
			Name: strings.TrimPrefix(name, wire.LocalHelperPrefix), Reason: s.helperFailures[name],
		})
	}
	return failures
}
