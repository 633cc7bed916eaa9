package publisher

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func namesOfRecords(records []*wire.FunctionRecord) (names []string) {
	for _, record := range records {
		names = append(names, record.GetName())
	}
	slices.Sort(names)
	return names
}

func TestEnvironmentsArePublishedWhenTheyChange(t *testing.T) {
	p := New("scaler-0", "")
	p.OwnNamespace, p.DefaultNamespace, p.WatchedNamespaces = "own", "prod", []string{"*"}
	p.BeginTerm(1)
	first := map[string]*orchestrator.Environment{"own": {Namespace: "own"}, "pr-1": {Namespace: "pr-1", IsPreview: true}}
	want := []string{"job//environment/own", "job//environment/pr-1", "job//namespaces"}
	if got := namesOfRecords(p.SetEnvironments(time.Time{}, nil, first)); !slices.Equal(got, want) {
		t.Errorf("first records = %q, want %q", got, want)
	}
	wantRules := environment.Rules{
		AreApart:         true,
		Own:              "own",
		Default:          "prod",
		OwnIsEnvironment: true,
		Previews:         []string{"pr-1"},
		Environments:     []string{"own"},
	}
	if got := p.NamespaceRules(); !reflect.DeepEqual(got, wantRules) {
		t.Errorf("rules = %+v, want %+v", got, wantRules)
	}
	second := map[string]*orchestrator.Environment{"own": first["own"]}
	if got := namesOfRecords(p.SetEnvironments(time.Time{}, first, second)); !slices.Equal(got, want[1:]) {
		t.Errorf("records after the deletion of the preview = %q, want %q", got, want[1:])
	}
}

func TestUnassignedAddressesAreSortedForTheEdgesSearch(t *testing.T) {
	p := New("scaler-0", "")
	p.WatchedNamespaces = []string{"*"}
	p.BeginTerm(1)
	p.SetEnvironments(time.Time{}, nil, nil)
	records := p.SetUnassignedAddresses([]string{"10.0.0.10", "10.0.0.9", "::ffff:10.0.0.9"}, nil, nil)
	want := [][]byte{{10, 0, 0, 9}, {10, 0, 0, 10}}
	if len(records) != 1 || !reflect.DeepEqual(records[0].GetUnassignedAddresses().GetKnown(), want) {
		t.Errorf("records = %v, want one with the addresses %v", records, want)
	}
	if records := p.SetUnassignedAddresses([]string{"10.0.0.9", "10.0.0.10"}, nil, nil); len(records) > 0 {
		t.Errorf("records for the same addresses = %v, want none", records)
	}
}

func TestNoEnvironmentsUnlessNamespacesAreApart(t *testing.T) {
	for name, p := range map[string]*Publisher{
		"Docker":        {},
		"one namespace": {WatchedNamespaces: []string{"shop"}},
		"trust":         {WatchedNamespaces: []string{"*"}, NamespacesTrustEachOther: true},
	} {
		p.BeginTerm(1)
		records := p.SetEnvironments(time.Time{}, nil, map[string]*orchestrator.Environment{"shop": {Namespace: "shop"}})
		if slices.Contains(namesOfRecords(records), environment.RecordPrefix+"shop") || p.NamespaceRules().AreApart {
			t.Errorf("%s: records = %q with %+v, want no environment", name, namesOfRecords(records), p.NamespaceRules())
		}
		if got := p.NamespaceRules().Default; name == "one namespace" && got != "shop" {
			t.Errorf("default with one namespace = %q, want shop", got)
		}
	}
}
