package hosts

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type functions = map[string]declaration

func declare(source string, hosts ...string) declaration {
	return declaration{source: source, hosts: hosts}
}

// follow applies the plan for each state of the function table, and returns the reservations at the end.
func follow(t *testing.T, states ...functions) []Reservation {
	t.Helper()
	m := fsm.New()
	for _, state := range states {
		m.Apply(m.AppliedIndex()+1, raftcmd.Batch{Commands: plan(List(m), state)})
		if again := plan(List(m), state); len(again) > 0 {
			t.Fatalf("a second plan has %d commands", len(again))
		}
	}
	if len(m.Overrides()) > 0 {
		t.Error("scalers would be sent the hosts")
	}
	return List(m)
}

func TestReservationsFollowFunctions(t *testing.T) {
	wiki := functions{"wiki": declare("a", "w.test")}
	conflict := functions{"wiki": {source: "a", hosts: []string{"w.test"}, ignoredHosts: []string{"x.test"}}}
	for name, c := range map[string]struct {
		states []functions
		want   string
	}{
		"vanishes":             {[]functions{wiki, nil}, "w.test wiki Vanished"},
		"returns":              {[]functions{wiki, nil, wiki}, "w.test wiki Claimed"},
		"returns without it":   {[]functions{wiki, nil, {"wiki": declare("a")}}, "w.test wiki Vanished"},
		"host is removed":      {[]functions{wiki, {"wiki": declare("a")}, nil}, ""},
		"another claims it":    {[]functions{wiki, nil, {"blog": declare("a", "w.test")}}, "w.test blog Claimed"},
		"name is taken over":   {[]functions{wiki, {"wiki": declare("b")}}, "w.test wiki Vanished"},
		"record has a problem": {[]functions{wiki, {"wiki": {source: "a", isIncomplete: true}}}, "w.test wiki Claimed"},
		"ignored":              {[]functions{conflict}, "w.test wiki Claimed, x.test wiki Ignored"},
		"ignored and removed":  {[]functions{conflict, wiki}, "w.test wiki Claimed, x.test wiki Vanished"},
		"one of two vanishes": {
			[]functions{{"wiki": declare("a", "w.test"), "zoo": declare("a", "w.test")}, wiki}, "w.test wiki Claimed",
		},
	} {
		var got []string
		for _, r := range follow(t, c.states...) {
			got = append(got, fmt.Sprintf("%s %s %s", r.Host, r.Function, r.State()))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyTheLatestVanishedHostsAreKept(t *testing.T) {
	many := declare("a")
	for i := range 10_000 {
		many.hosts = append(many.hosts, fmt.Sprintf("h%d.test", i))
	}
	live := declare("a", "live.test")
	got := follow(t, functions{"live": live, "many": many, "first": declare("a", "z.test")},
		functions{"live": live, "many": many}, functions{"live": live})
	if len(got) != 10_001 || slices.ContainsFunc(got, func(r Reservation) bool { return r.Function == "first" }) {
		t.Errorf("%d hosts remain, the last being %v", len(got), got[len(got)-1])
	}
}

func TestScalersGetTheOwnersOutsideThePreviews(t *testing.T) {
	declareIn := func(inPreview bool, host string) declaration {
		return declarationOf(&functiontable.Entry{
			Record: &wire.FunctionRecord{InPreview: inPreview},
			Spec:   &function.Specification{Hosts: []string{host}},
		})
	}
	m := fsm.New()
	for _, state := range []functions{
		{"web.prod": declareIn(false, "shop.test"), "web.pr-1": declareIn(false, "demo.test")},
		{"web.prod": declareIn(false, "shop.test"), "web.pr-1": declareIn(true, "demo.test")},
		nil,
	} {
		m.Apply(m.AppliedIndex()+1, raftcmd.Batch{Commands: plan(List(m), state)})
	}
	owners := ListForWatch(m, &wire.WatchHostsRequest{OutsidePreviews: true}).GetOwners()
	if want := map[string]string{"shop.test": "web.prod"}; !maps.Equal(owners, want) {
		t.Errorf("owners = %v, want %v", owners, want)
	}
	hosts := ListForWatch(m, &wire.WatchHostsRequest{}).GetHosts()
	if want := []string{"demo.test", "shop.test"}; !slices.Equal(hosts, want) {
		t.Errorf("hosts for edges = %q, want %q", hosts, want)
	}
}
