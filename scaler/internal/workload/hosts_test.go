package workload

import (
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

func TestHostNameHasOneOwner(t *testing.T) {
	t.Parallel()
	rules, err := ParseHostRules([]string{
		"team-a=*.a.example.com", " team-b = https://Shop.example.com/", "team-b=www.example.com",
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		namespace, host string
		allowed         bool
	}{
		{"team-a", "x.a.example.com", true},
		{"team-a", "y.x.a.example.com", true},
		{"team-a", "a.example.com", false},
		{"team-a", "xa.example.com", false},
		{"team-a", "shop.example.com", false}, // belongs to team-b
		{"team-a", "free.example.org", false}, // team-a may use only its own names
		{"team-b", "www.example.com", true},
		{"team-c", "free.example.org", true},
		{"team-c", "shop.example.com", false},
		{"team-c", "x.a.example.com", false},
		{"team-a", "*.a.example.com", true},
		{"team-a", "*.x.a.example.com", true},
		{"team-a", "*.example.com", false},
		{"team-c", "*.example.com", false}, // covers other namespaces' names
		{"team-c", "*.a.example.com", false},
		{"team-b", "*.shop.example.com", false}, // owning a name does not include its subdomains
		{"team-c", "*.example.org", true},
	} {
		if reason := rules.refusalReason(c.namespace, c.host); (reason == "") != c.allowed {
			t.Errorf("%s wants %s: %q", c.namespace, c.host, reason)
		}
	}
	for _, item := range []string{
		"team-a", "=x.example.com", "team-a=", "team-a=*", "team-a=x.*.com",
		"team-a=*.a.example.com; team-b=shop.example.com",
	} {
		if _, err := ParseHostRules([]string{item}); err == nil {
			t.Errorf("%q was accepted", item)
		}
	}

	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	newFunction := func(name, namespace string, age time.Duration, hosts ...string) *Function {
		return &Function{
			Workload: orchestrator.Workload{Name: name, Namespace: namespace, CreatedAt: noon.Add(-age)},
			Spec:     &function.Specification{Hosts: hosts},
		}
	}
	functions := map[string]*Function{
		"older": newFunction("older", "team-c", time.Hour, "free.example.org"),
		"newer": newFunction("newer", "team-d", time.Minute, "free.example.org", "other.example.org"),
		"thief": newFunction("thief", "team-c", 2*time.Hour, "shop.example.com"),
		"shop":  newFunction("shop", "team-b", time.Second, "shop.example.com"),
	}
	owners := rules.assignHosts(functions, nil, nil)
	for name, want := range map[string]string{
		"older": "free.example.org", "newer": "other.example.org", "thief": "", "shop": "shop.example.com",
	} {
		f := functions[name]
		if got := strings.Join(f.Spec.Hosts, ","); got != want ||
			(len(f.Warnings) > 0) != (name == "newer" || name == "thief") {
			t.Errorf("%s has %q, want %q; warnings %q", name, got, want, f.Warnings)
		}
		if len(f.ConfigErrors) > 0 {
			t.Errorf("%s is broken by a refused host name: %q", name, f.ConfigErrors)
		}
	}
	// An older function cannot take a name from its owner, unless the owner is gone or no longer claims it.
	for _, c := range []struct {
		name, previousOwner, want string
	}{
		{"newer has it", "newer", "newer"}, {"the owner is gone", "gone", "older"},
		{"the owner does not want it", "shop", "older"},
	} {
		functions = map[string]*Function{
			"older": newFunction("older", "team-c", time.Hour, "free.example.org"),
			"newer": newFunction("newer", "team-d", time.Minute, "free.example.org"),
			"shop":  newFunction("shop", "team-b", time.Second, "shop.example.com"),
		}
		owners["free.example.org"] = c.previousOwner
		if got := rules.assignHosts(functions, owners, nil)["free.example.org"]; got != c.want ||
			len(functions[c.want].Warnings) > 0 {
			t.Errorf("%s: %s has the name, want %s", c.name, got, c.want)
		}
	}
}
