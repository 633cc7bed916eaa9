package workload

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// These limits keep the table's digest, which carries the failures, small.
const (
	maxHelperFailures = 20
	maxFailureBytes   = 600
)

// outageReportDelay is how long the platform may be unreachable, as during an ordinary restart.
const outageReportDelay = 30 * time.Second

// outage is a time in which the platform cannot be reached. The zero value means that it can.
type outage struct {
	since  time.Time
	reason string
}

// update begins, continues or, with an empty reason, ends the outage.
func (o *outage) update(reason string, now time.Time) {
	if o.reason == "" {
		o.since = now
	}
	o.reason = truncateFailure(reason)
}

func isEngine(component orchestrator.Component) bool {
	return component.Name == wire.LocalEngineComponent
}

func truncateFailure(reason string) string {
	return truncate.ValidPrefix(reason, maxFailureBytes)
}

// PlatformFailure says why nothing has been able to start or stop for longer than a restart takes, or returns "".
func (s *Set) PlatformFailure() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range []outage{s.engineOutage, s.watchOutage} {
		if o.reason != "" && s.now().Sub(o.since) >= outageReportDelay {
			return o.reason
		}
	}
	return ""
}

// setComponent records the state of a component. The caller holds mu.
func (s *Set) setComponent(component orchestrator.Component) {
	if isEngine(component) {
		s.engineOutage.update(component.Failure, s.now())
		return
	}
	s.componentAlive[component.Name] = component.Alive
	delete(s.helperFailures, component.Name)
	if reason := component.Failure; reason != "" {
		s.helperFailures[component.Name] = truncateFailure(reason)
	}
}

// HelperFailures returns the helper processes that have crashed, in order of name.
func (s *Set) HelperFailures() (failures []*wire.HelperFailure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := slices.Sorted(maps.Keys(s.helperFailures))
	for _, name := range names[:min(len(names), maxHelperFailures)] {
		failures = append(failures, &wire.HelperFailure{
			Name:   strings.TrimPrefix(name, wire.LocalHelperPrefix),
			Reason: s.helperFailures[name],
		})
	}
	return failures
}
