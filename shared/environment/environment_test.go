package environment

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestResolve(t *testing.T) {
	shared := Rules{AreApart: true, Own: "system", Previews: []string{"pr-1"}, Environments: []string{"prod", "staging"}}
	inProduction := Rules{AreApart: true, Own: "prod", OwnIsEnvironment: true}
	withDefault := shared
	withDefault.Default = "prod"
	trusting := Rules{Own: "system"}
	for _, c := range []struct {
		name               string
		rules              Rules
		kind               Kind
		caller, candidates string
		want               string // a namespace, or the ambiguous ones
	}{
		{"a pod gets its own", withDefault, Called, "staging", "prod staging system", "staging"},
		{"a pod gets no other environment's", withDefault, Called, "staging", "prod", ""},
		{"a preview gets its own", withDefault, Published, "pr-1", "prod pr-1", "pr-1"},
		{"the shared namespace serves a pod", shared, Called, "staging", "prod system", "system"},
		{"a pod publishes to the shared namespace", shared, Published, "staging", "prod system", "system"},
		{"unassigned, a shared job after the default", withDefault, Called, "", "staging system", "system"},
		{"production is not shared", inProduction, Called, "staging", "prod", ""},
		{"a shared job's run is an unassigned caller", shared, Called, "system", "prod", "prod"},
		{"a shared job's run publishes to no environment", shared, Published, "system", "prod", ""},
		{"unassigned, the default", withDefault, Called, "", "staging prod system", "prod"},
		{"unassigned, SlimFaas's own unless set", inProduction, Published, "", "staging prod", "prod"},
		{"unassigned, the only one", shared, Called, "", "staging staging", "staging"},
		{"unassigned, no other than the default", withDefault, Called, "", "staging", ""},
		{"unassigned, nothing is ambiguous with a default", withDefault, Published, "", "staging blog", ""},
		{"unassigned, a shared worker while the default has none", withDefault, Published, "", "staging system", "system"},
		{"a shared job's run reaches no other than the default", withDefault, Called, "system", "staging", ""},
		{"unassigned, several", shared, Called, "", "staging prod staging", "prod staging"},
		{"unassigned, not what a deleted namespace has left", shared, Published, "", "deleted prod", "prod"},
		{"unassigned, a deleted namespace that may return", shared, Published, "", "deleted", "deleted"},
		{"unassigned, never a preview", shared, Called, "", "pr-1", ""},
		{"unassigned, a preview makes nothing ambiguous", shared, Called, "", "pr-1 prod", "prod"},
		{"unassigned, a shared job", shared, Called, "", "prod system", "system"},
		{"a shared worker takes no environment's events", shared, Published, "", "prod system", "prod"},
		{"a shared worker alone gets events", shared, Published, "", "pr-1 system", "system"},
		{"with trust, one's own first", trusting, Called, "blog", "shop blog system", "blog"},
		{"with trust, then SlimFaas's", trusting, Called, "blog", "shop system", "system"},
		{"with trust, then the only one", trusting, Called, "blog", "shop", "shop"},
		{"nothing", shared, Called, "", "", ""},
	} {
		namespace, ambiguous := c.rules.Resolve(c.kind, c.caller, strings.Fields(c.candidates))
		if got := namespace + strings.Join(ambiguous, " "); got != c.want {
			t.Errorf("%s: Resolve(%q, [%s]) = %q, want %q", c.name, c.caller, c.candidates, got, c.want)
		}
	}
}

func TestShortNamesReachNoOtherEnvironment(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	namespaces := []string{"system", "prod", "staging", "pr-1", "pr-2"}
	pick := func() (some []string) {
		for range random.IntN(5) {
			some = append(some, namespaces[random.IntN(len(namespaces))])
		}
		return some
	}
	for range 5000 {
		rules := Rules{
			AreApart:         true,
			Own:              "system",
			Default:          namespaces[random.IntN(len(namespaces))],
			OwnIsEnvironment: random.IntN(2) == 0,
			Previews:         []string{"pr-1", "pr-2"},
		}
		kind, caller, candidates := Kind(random.IntN(2)), namespaces[1+random.IntN(4)], pick()
		if got, _ := rules.Resolve(kind, caller, candidates); got != "" && got != caller && got != rules.Shared() {
			t.Fatalf("%+v: Resolve(%d, %q, %q) = %q, want the caller's or the shared one", rules, kind, caller, candidates, got)
		}
		got, _ := rules.Resolve(kind, "", candidates)
		if slices.Contains(rules.Previews, got) || (got != "" && !slices.Contains(candidates, got)) {
			t.Fatalf("%+v: Resolve(%d, unassigned, %q) = %q, want a candidate that is no preview", rules, kind, candidates, got)
		}
		if got != "" && got != rules.Default && got != rules.Own {
			t.Fatalf("%+v: Resolve(%d, unassigned, %q) = %q, want the default or SlimFaas's own", rules, kind, candidates, got)
		}
	}
}

func TestSplit(t *testing.T) {
	for name, want := range map[string]string{
		"paid@shop":                    "shop",
		"a@b@pr-1":                     "pr-1",
		"paid":                         "",
		"@shop":                        "",
		"paid@":                        "",
		"paid@Shop":                    "",
		"paid@-shop":                   "",
		"user@example.com":             "",
		"a@" + strings.Repeat("n", 64): "",
	} {
		shortName, namespace := Published.Split(name)
		if namespace != want {
			t.Errorf("namespace of %q = %q, want %q", name, namespace, want)
		}
		if namespace != "" {
			shortName = Published.Qualify(shortName, namespace)
		}
		if shortName != name {
			t.Errorf("the parts of %q give %q, want the same name", name, shortName)
		}
	}
}
