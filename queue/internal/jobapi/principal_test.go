package jobapi

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	internalCaller  = wire.CallerKind_CALLER_KIND_INTERNAL
	apiKeyCaller    = wire.CallerKind_CALLER_KIND_KEY
	anonymousCaller = wire.CallerKind_CALLER_KIND_OUTSIDE
)

// newTwoNamespaceCatalog returns a catalog (the set of all job configurations) in which each of two
// namespaces has a private and a public job.
func newTwoNamespaceCatalog(t *testing.T) *wire.JobConfigure {
	t.Helper()
	catalog := newJobCatalog(t, map[string]job.Configuration{
		"a-private": {Image: "i"}, "a-public": {Image: "i", Visibility: job.Public},
		"b-private": {Image: "i"}, "b-public": {Image: "i", Visibility: job.Public},
	})
	for _, jobConfig := range catalog.GetJobs() {
		jobConfig.Namespace = "team-" + jobConfig.GetName()[:1]
	}
	catalog.IsolatesNamespaces = true // isolate the namespaces from each other
	return catalog
}

// Private jobs are visible only to internal callers. A caller that counts as internal because of its source
// IP address does so only for the jobs of its own namespaces. A principal describes a caller by its kind and,
// optionally, a JobNeighbor that lists those namespaces. JobNeighbor.KindElsewhere is the caller's kind in all
// other namespaces, and LockedOut denies it access there.
func TestJobVisibilityDependsOnCallerAndNamespace(t *testing.T) {
	t.Parallel()
	catalog := newTwoNamespaceCatalog(t)
	inTeamA := func(n *wire.JobNeighbor) principal {
		n.Namespaces = []string{"team-a"}
		return principal{kind: internalCaller, namespaceScope: n}
	}
	for name, c := range map[string]struct {
		caller                     principal
		namespacesNotIsolated      bool // the namespaces trust each other, or the scaler is of an older release
		seesPrivateA, seesPrivateB bool
		seesPublicB                bool
		wantKindInTeamB            wire.CallerKind
	}{
		"an operator":                 {principal{kind: internalCaller}, false, true, true, true, internalCaller},
		"an edge of an older release": {principal{}, false, true, true, true, wire.CallerKind_CALLER_KIND_UNSPECIFIED},
		"an anonymous caller":         {principal{kind: anonymousCaller}, false, false, false, true, anonymousCaller},
		"a key holder":                {principal{kind: apiKeyCaller}, false, false, false, true, apiKeyCaller},
		"a function": {inTeamA(&wire.JobNeighbor{KindElsewhere: anonymousCaller}), false, true, false,
			true, anonymousCaller},
		"a function with a key": {inTeamA(&wire.JobNeighbor{KindElsewhere: apiKeyCaller}), false, true, false,
			true, apiKeyCaller},
		"a function without a required key": {inTeamA(&wire.JobNeighbor{KindElsewhere: anonymousCaller, LockedOut: true}),
			false, true, false, false, anonymousCaller},
		"a function with Elsewhere unset": {inTeamA(&wire.JobNeighbor{}), false, true, false, true, anonymousCaller},
		"a function with shared trust": {inTeamA(&wire.JobNeighbor{KindElsewhere: anonymousCaller, LockedOut: true}), true,
			true, true, true, internalCaller},
		"an internal address without a namespace": {principal{
			kind:           internalCaller,
			namespaceScope: &wire.JobNeighbor{KindElsewhere: anonymousCaller},
		}, false, false, false, true, anonymousCaller},
	} {
		catalog.IsolatesNamespaces = !c.namespacesNotIsolated
		for job, want := range map[string]bool{
			"a-private": c.seesPrivateA, "a-public": true, "b-private": c.seesPrivateB, "b-public": c.seesPublicB,
		} {
			// visibleJobName returns "" for a job that the caller may not see.
			if got := visibleJobName(catalog, job, c.caller) == job; got != want {
				t.Errorf("%s sees %s: %v", name, job, got)
			}
		}
		if kind, _ := c.caller.classifyForJob(catalog, findJobConfig(catalog, "b-public")); kind != c.wantKindInTeamB {
			t.Errorf("%s counts as %v", name, kind)
		}
	}
}

// In each case, creator has created a schedule for job, and caller asks for it under the job name
// requestedName. Anonymous callers see only schedules that anonymous callers created. The job "gone" is not
// in the catalog.
func TestScheduleVisibility(t *testing.T) {
	t.Parallel()
	catalog := newTwoNamespaceCatalog(t)
	catalog.Jobs = append(catalog.Jobs,
		newJobCatalog(t, map[string]job.Configuration{
			job.DefaultConfigurationName: {Image: "i", Visibility: job.Public},
		}).GetJobs()...)
	catalog.Jobs[len(catalog.Jobs)-1].Namespace = "team-a"
	teamACaller := principal{
		kind:           internalCaller,
		namespaceScope: &wire.JobNeighbor{Namespaces: []string{"team-a"}, KindElsewhere: anonymousCaller},
	}
	for _, c := range []struct {
		job           string
		creator       wire.CallerKind
		requestedName string
		caller        principal
		want          bool
	}{
		{"a-public", internalCaller, "a-public", principal{kind: internalCaller}, true},
		{"a-public", internalCaller, "a-public", principal{kind: apiKeyCaller}, true},
		{"a-public", internalCaller, "a-public", principal{kind: anonymousCaller}, false},
		{"a-public", anonymousCaller, "a-public", principal{kind: anonymousCaller}, true},
		{"a-public", anonymousCaller, "a-public", principal{kind: internalCaller}, true},
		{"a-public", internalCaller, "b-public", principal{kind: internalCaller}, false},
		// The job has become private.
		{"a-private", anonymousCaller, "a-private", principal{kind: anonymousCaller}, false},
		{"a-private", apiKeyCaller, "a-private", principal{kind: apiKeyCaller}, false},
		{"a-private", internalCaller, "a-private", teamACaller, true},
		{"b-private", internalCaller, "b-private", teamACaller, false},
		{"b-public", internalCaller, "b-public", teamACaller, false}, // like any anonymous caller
		{"b-public", anonymousCaller, "b-public", teamACaller, true},
		// A name without a configuration of its own, such as "rose", uses the default configuration.
		{job.DefaultConfigurationName, internalCaller, "rose", principal{kind: internalCaller}, true},
		{"gone", internalCaller, "gone", principal{kind: internalCaller}, true},
		{"gone", internalCaller, "gone", teamACaller, false}, // the job's namespace is unknown
	} {
		schedule := &wire.JobSchedule{Job: c.job, CallerKind: c.creator}
		if got := c.caller.canSeeSchedule(catalog, schedule, c.requestedName,
			visibleJobName(catalog, c.requestedName, c.caller)); got != c.want {
			t.Errorf("a schedule of %s by %v, asked for as %s by %v: %v", c.job, c.creator, c.requestedName, c.caller, got)
		}
		// A schedule that is part of the job's configuration, not created by a caller, is never shown.
		schedule.Configured = true
		if c.caller.canSeeSchedule(catalog, schedule, c.requestedName, visibleJobName(catalog, c.requestedName, c.caller)) {
			t.Errorf("the schedule in the configuration of %s is found", c.job)
		}
	}
	catalog.Jobs = catalog.GetJobs()[:4] // remove the default configuration
	for caller, want := range map[*principal]bool{
		{kind: internalCaller}: true, {kind: anonymousCaller}: false, {kind: apiKeyCaller}: false, &teamACaller: false,
	} {
		if got := caller.canSeeSchedule(catalog, &wire.JobSchedule{Job: "gone", CallerKind: anonymousCaller}, "gone",
			""); got != want {
			t.Errorf("schedule of a deleted job visible to %v: %v", caller, got)
		}
	}
}
