package jobapi

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestNameMeansTheJobInTheCallersNamespace(t *testing.T) {
	catalog := &wire.JobConfigure{IsolatesNamespaces: true, Binding: &wire.JobBinding{OwnNamespace: "own"}}
	for name := range strings.FieldsSeq("etl.prod etl.pr-1 payout.prod seed.pr-1 backup.own audit.prod !audit.pr-1") {
		name, isPrivate := strings.CutPrefix(name, "!")
		config := &wire.JobConfiguration{Namespace: job.NamespaceOf(nil, name), Configuration: []byte(`{"Visibility":"Public"}`)}
		config.Name = job.RelativeName(name, config.GetNamespace(), "own")
		if isPrivate {
			config.Configuration = []byte(`{}`)
		}
		catalog.Jobs = append(catalog.Jobs, config)
	}
	apart := environment.Rules{AreApart: true, Own: "own"}
	withDefault, inOwn, withPreview := apart, apart, apart
	withDefault.Default, inOwn.OwnIsEnvironment, withPreview.Previews = "prod", true, []string{"pr-1"}
	for _, c := range []struct {
		rules              environment.Rules
		caller, name, want string
	}{
		{withDefault, "pr-1", "etl", "etl.pr-1"},
		{withDefault, "pr-1", "payout", ""},
		{withDefault, "pr-1", "payout.prod", "payout.prod"},
		{withDefault, "pr-1", "audit", ""},
		{apart, "pr-1", "backup", "backup.own"},
		{inOwn, "pr-1", "backup", ""},
		{withDefault, "", "etl", "etl.prod"},
		{apart, "", "etl", "etl.prod or etl.pr-1"},
		{apart, "", "audit", "audit.prod"},
		{apart, "", "seed", "seed.pr-1"},
		{withPreview, "", "seed", ""},
		{withPreview, "", "seed.pr-1", "seed.pr-1"},
		{environment.Rules{}, "pr-1", "payout", "payout.prod"},
	} {
		caller := principal{kind: wire.CallerKind_CALLER_KIND_OUTSIDE, rules: c.rules}
		match := matchJob(catalog, &wire.JobLookup{Name: c.name, CallerNamespaces: strings.Fields(c.caller)}, caller)
		if got := match.GetJob() + strings.Join(match.GetCandidates(), " or "); got != c.want {
			t.Errorf("%+v: %s in %q means %q, want %q", c.rules, c.name, c.caller, got, c.want)
		}
	}
}
