package dashboard_test

import (
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestSnapshotHasAddressAndWarning(t *testing.T) {
	t.Parallel()
	collector := newCollector()
	collector.Listeners.Public = statusview.Address{Port: 8443, TLS: true, BehindProxy: true}
	collector.Functions.Apply(
		&wire.FunctionRecord{Name: "shop", Version: &wire.Version{Epoch: 1, Seq: 1}, Warnings: []string{"first", "second"}},
		&function.Specification{Hosts: []string{"*.example.org", "shop.example.org"}})
	snapshot := collector.Collect(time.Now())
	if system := snapshot.System; system.PublicPort != 8443 || !system.PublicTLS {
		t.Errorf("System = %+v, want port 8443 with TLS", system)
	}
	if host := snapshot.Hosts["shop"]; host != "shop.example.org" {
		t.Errorf("host = %q, want the one without a wildcard", host)
	}
	if got, want := snapshot.Addresses["shop"], (statusview.Address{Host: "shop.example.org", TLS: true}); got != want {
		t.Errorf("address behind a proxy = %+v, want %+v", got, want)
	}
	if warning := snapshot.Functions[0].Warning; warning != "first" {
		t.Errorf("Warning = %q, want the first", warning)
	}
}

func TestSnapshotSaysWhyFunctionIsUnreachable(t *testing.T) {
	t.Parallel()
	collector := newCollector(&wire.FunctionRecord{Name: "db", UnreachableReason: "it is remote"})
	if got := collector.Collect(time.Now()).Functions[0].Unreachable; got != "it is remote" {
		t.Errorf("Unreachable = %q, want it is remote", got)
	}
}

func TestOnlyTheStoppedFunctionItselfIsMarked(t *testing.T) {
	t.Parallel()
	collector := newCollector(
		&wire.FunctionRecord{Name: "app", StoppedBy: "db"}, &wire.FunctionRecord{Name: "db", StoppedBy: "db"})
	for _, row := range collector.Collect(time.Now()).Functions {
		if want := row.Name == "db"; row.Stopped != want || row.State != "Asleep" {
			t.Errorf("%s: Stopped = %t and State = %s, want %t and Asleep", row.Name, row.Stopped, row.State, want)
		}
	}
}
