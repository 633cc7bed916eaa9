package replica

import (
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// bypassReportTTL is how long `slimfaas doctor` reports a bypassed rule after the last such request.
const bypassReportTTL = 24 * time.Hour

type ruleBypass struct {
	at   time.Time
	spec *function.Specification
}

// RecordRuleBypass notes that a replica relays requests past the function's private path or required key.
func (f *Function) RecordRuleBypass() { f.lastBypass.Store(&ruleBypass{time.Now(), f.Spec()}) }

// FunctionsWithBypassedRules returns the names of the functions with a recent bypass of their current rules.
func (s *Set) FunctionsWithBypassedRules() (names []string) {
	for _, f := range s.All() {
		last := f.lastBypass.Load()
		if last != nil && time.Since(last.at) < bypassReportTTL && last.spec.RequireKey == f.Spec().RequireKey &&
			last.spec.HasUnclearRules == f.Spec().HasUnclearRules &&
			slices.Equal(last.spec.PathsStartWithVisibility, f.Spec().PathsStartWithVisibility) {
			names = append(names, f.Name())
		}
	}
	return names
}
