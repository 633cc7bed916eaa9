package workload

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

func newHostClaimant(name, namespace string, createdAt int64, claims ...string) *Function {
	spec, _ := function.Parse(name, map[string]string{function.AnnotationHost: strings.Join(claims, ",")})
	return &Function{
		Workload: orchestrator.Workload{Name: name, Namespace: namespace, CreatedAt: time.Unix(createdAt, 0)},
		Spec:     &spec,
	}
}

func TestFunctionsThatShareAHostAreInOneNamespace(t *testing.T) {
	t.Parallel()
	rules, err := ParseHostRules([]string{"bank=bank.example.com"})
	if err != nil {
		t.Fatal(err)
	}
	functions := map[string]*Function{
		"api":   newHostClaimant("api", "shop", 3, "shop.example.com/api"),
		"web":   newHostClaimant("web", "shop", 4, "shop.example.com", "shop.example.com/api"),
		"other": newHostClaimant("other", "other", 1, "shop.example.com/api/v2", "bank.example.com/login"),
	}
	owners := rules.assignHosts(functions, map[string]string{"shop.example.com/api": "api"}, nil)
	if want := map[string]string{"shop.example.com/api": "api", "shop.example.com": "web"}; !maps.Equal(owners, want) {
		t.Errorf("owners are %v, want %v", owners, want)
	}
	warnings := strings.Join(slices.Concat(functions["other"].Warnings, functions["web"].Warnings), "\n")
	for _, want := range []string{"must be in one namespace", "SCALER_HOSTS assigns", "it belongs to api"} {
		if !strings.Contains(warnings, want) {
			t.Errorf("no warning says %q:\n%s", want, warnings)
		}
	}
}

func TestHostAssignmentProperties(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	claims := []string{"a.example", "a.example/x", "a.example/x/y", "b.example", "b.example/x"}
	declared, owners := map[string]*Function{}, map[string]string{}
	for step := range 2000 {
		i := random.IntN(6)
		name := fmt.Sprint("f", i)
		declared[name] = newHostClaimant(name, fmt.Sprint("ns", i%2), random.Int64N(100),
			slices.DeleteFunc(slices.Clone(claims), func(string) bool { return random.IntN(4) > 0 })...)
		functions := maps.Clone(declared)
		previous := owners
		owners = HostRules{}.assignHosts(functions, previous, nil)
		for claim, owner := range previous {
			isClaim := func(entry function.HostPath) bool { return entry.String() == claim }
			if slices.ContainsFunc(declared[owner].Spec.HostEntries(), isClaim) && owners[claim] != owner {
				t.Fatalf("step %d: %s lost %s", step, owner, claim)
			}
		}
		namespaceByHost := map[string]string{}
		for _, f := range functions {
			for _, entry := range f.Spec.HostEntries() {
				host, claim := entry.Host, entry.String()
				if other := namespaceByHost[host]; owners[claim] != f.Name || other != "" && other != f.Namespace {
					t.Fatalf("step %d: %s must not have %s; owners: %v", step, f.Name, claim, owners)
				}
				namespaceByHost[host] = f.Namespace
			}
		}
	}
}
