package rpc

import (
	"testing"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	inside  = wire.CallerKind_CALLER_KIND_INTERNAL
	key     = wire.CallerKind_CALLER_KIND_KEY
	outside = wire.CallerKind_CALLER_KIND_OUTSIDE
)

// teams is a setup in which two teams have a private job and a public one each.
func teams(t *testing.T) *wire.JobConfigure {
	t.Helper()
	setup := setupOf(t, map[string]job.Configuration{
		"a-private": {Image: "i"}, "a-public": {Image: "i", Visibility: job.Public},
		"b-private": {Image: "i"}, "b-public": {Image: "i", Visibility: job.Public},
	})
	for _, one := range setup.GetJobs() {
		one.Namespace = "team-" + one.GetName()[:1]
	}
	setup.NamespacesApart = true
	return setup
}

// A caller that is internal by its address is so to the jobs of its own namespace, as with functions.
func TestWhichJobsThereAreForWhom(t *testing.T) {
	t.Parallel()
	setup := teams(t)
	ofA := func(n *wire.JobNeighbor) asker { n.Namespaces = []string{"team-a"}; return asker{inside, n} }
	for name, c := range map[string]struct {
		who                asker
		together           bool // the namespaces trust each other, or the scaler is of a release before
		privateA, privateB bool
		publicB            bool
		countsAs           wire.CallerKind // to b-public
	}{
		"an operator":                            {asker{kind: inside}, false, true, true, true, inside},
		"an edge of a release before":            {asker{}, false, true, true, true, wire.CallerKind_CALLER_KIND_UNSPECIFIED},
		"a stranger":                             {asker{kind: outside}, false, false, false, true, outside},
		"who has a key":                          {asker{kind: key}, false, false, false, true, key},
		"a function":                             {ofA(&wire.JobNeighbor{Elsewhere: outside}), false, true, false, true, outside},
		"a function with a key":                  {ofA(&wire.JobNeighbor{Elsewhere: key}), false, true, false, true, key},
		"a function without a key that it needs": {ofA(&wire.JobNeighbor{Elsewhere: outside, LockedOut: true}), false, true, false, false, outside},
		"a function whose edge forgot":           {ofA(&wire.JobNeighbor{}), false, true, false, true, outside},
		"a function that all trust":              {ofA(&wire.JobNeighbor{Elsewhere: outside, LockedOut: true}), true, true, true, true, inside},
		"a replica that ended a moment ago":      {asker{inside, &wire.JobNeighbor{Elsewhere: outside}}, false, false, false, true, outside},
	} {
		setup.NamespacesApart = !c.together
		for job, want := range map[string]bool{"a-private": c.privateA, "a-public": true, "b-private": c.privateB, "b-public": c.publicB} {
			if got := shownTo(setup, job, c.who) == job; got != want {
				t.Errorf("%s finds %s: %v", name, job, got)
			}
		}
		if kind, _ := c.who.to(setup, configurationOf(setup, "b-public")); kind != c.countsAs {
			t.Errorf("%s counts as %v", name, kind)
		}
	}
}

func TestWhoseSchedulesThereAre(t *testing.T) {
	t.Parallel()
	setup := teams(t)
	setup.Jobs = append(setup.Jobs, setupOf(t, map[string]job.Configuration{job.Default: {Image: "i", Visibility: job.Public}}).GetJobs()...)
	setup.Jobs[len(setup.Jobs)-1].Namespace = "team-a"
	neighbor := asker{inside, &wire.JobNeighbor{Namespaces: []string{"team-a"}, Elsewhere: outside}}
	for _, c := range []struct {
		job   string
		from  wire.CallerKind
		named string // by the caller
		who   asker
		want  bool
	}{
		{"a-public", inside, "a-public", asker{kind: inside}, true},
		{"a-public", inside, "a-public", asker{kind: key}, true},
		{"a-public", inside, "a-public", asker{kind: outside}, false},
		{"a-public", outside, "a-public", asker{kind: outside}, true},
		{"a-public", outside, "a-public", asker{kind: inside}, true},
		{"a-public", inside, "b-public", asker{kind: inside}, false},
		{"a-private", outside, "a-private", asker{kind: outside}, false}, // the job is private now
		{"a-private", key, "a-private", asker{kind: key}, false},
		{"a-private", inside, "a-private", neighbor, true},
		{"b-private", inside, "b-private", neighbor, false},
		{"b-public", inside, "b-public", neighbor, false}, // as for any stranger
		{"b-public", outside, "b-public", neighbor, true},
		{job.Default, inside, "rose", asker{kind: inside}, true},
		{"gone", inside, "gone", asker{kind: inside}, true},
		{"gone", inside, "gone", neighbor, false}, // nobody knows whose job that was
	} {
		one := &wire.JobSchedule{Job: c.job, CallerKind: c.from}
		if got := c.who.finds(setup, one, c.named, shownTo(setup, c.named, c.who)); got != c.want {
			t.Errorf("a schedule of %s by %v, asked for as %s by %v: %v", c.job, c.from, c.named, c.who, got)
		}
		one.Configured = true
		if c.who.finds(setup, one, c.named, shownTo(setup, c.named, c.who)) {
			t.Errorf("the schedule in the configuration of %s is found", c.job)
		}
	}
	setup.Jobs = setup.GetJobs()[:4] // without a configuration for all other names
	for who, want := range map[asker]bool{{kind: inside}: true, {kind: outside}: false, {kind: key}: false, neighbor: false} {
		if got := who.finds(setup, &wire.JobSchedule{Job: "gone", CallerKind: outside}, "gone", ""); got != want {
			t.Errorf("a schedule of a job that has gone is found by %v: %v", who, got)
		}
	}
}
