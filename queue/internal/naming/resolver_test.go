package naming

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/worker"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fixture is a Resolver with a real function table and state machine.
type fixture struct {
	*Resolver
	t       *testing.T
	machine *fsm.Machine
	digest  *wire.TableDigest
	version uint64
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, machine: fsm.New(worker.Kind)}
	f.Resolver = NewResolver(functiontable.NewWithoutSpecs(), func() *wire.TableDigest { return f.digest })
	return f
}

// newFixtureWithHome returns the fixture of an installation that began by watching only the namespace shop.
func newFixtureWithHome(t *testing.T) *fixture {
	f := newFixture(t)
	f.apply(HomeNamespaceCommand(workloadRecord("api", "api.shop"), time.UnixMilli(0)))
	f.LoadHomeNamespace(f.machine)
	f.watch("shop")
	return f
}

// workloadRecord returns the record of a workload (name.namespace) that the function table lists as tableName.
func workloadRecord(tableName, qualified string) *wire.FunctionRecord {
	return &wire.FunctionRecord{
		Name:         tableName,
		Workload:     qualified,
		Namespace:    parseWorkload(qualified).namespace,
		OwnNamespace: "slimfaas",
	}
}

func (f *fixture) watch(namespaces ...string) { f.digest = &wire.TableDigest{Namespaces: namespaces} }

func (f *fixture) apply(command raftcmd.Command) fsm.Result {
	f.t.Helper()
	batch := raftcmd.Batch{NowUnixMs: 1, Commands: []raftcmd.Command{command}}
	results, _, _ := f.machine.Apply(f.machine.AppliedIndex()+1, batch)
	if results[0].Code != fsm.OK {
		f.t.Fatalf("Apply(%+v) = %+v, want OK", command, results[0])
	}
	return results[0]
}

// publish changes the function table, and returns the stored names that the change affects.
func (f *fixture) publish(record *wire.FunctionRecord) []string {
	f.version++
	record.Version = &wire.Version{Epoch: 1, Seq: f.version}
	f.table.Apply(record)
	return f.ApplyTableChange(record)
}

// changeWorkers changes the workers' state, and returns the stored names that the change affects.
func (f *fixture) changeWorkers(command *wire.WorkerCommand) []string {
	f.t.Helper()
	body, err := proto.Marshal(command)
	if err != nil {
		f.t.Fatal(err)
	}
	f.apply(raftcmd.KindCommand{Kind: worker.Kind.Number, Body: body})
	return f.LoadWorkerNames(f.machine)
}

func (f *fixture) registerWorker(name, namespace string) []string {
	f.t.Helper()
	session := f.apply(raftcmd.OpenSession{Name: "edge"}).IssuedID
	return f.changeWorkers(&wire.WorkerCommand{Join: &wire.WorkerJoin{
		Worker:   &wire.Worker{Id: "1", Function: name, Session: session},
		Function: &wire.WorkerFunction{Name: name, Namespace: namespace},
	}})
}

// expectLookup checks which function of the table receives the calls of storedName. The empty name stands for none.
func (f *fixture) expectLookup(storedName, want string) {
	f.t.Helper()
	got := ""
	if e, ok := f.Lookup(storedName); ok {
		got = e.Record.GetName()
	}
	if got != want {
		f.t.Errorf("Lookup(%q) finds %q, want %q", storedName, got, want)
	}
}

// expectPublicName checks the translation in both directions.
func (f *fixture) expectPublicName(storedName, publicName string) {
	f.t.Helper()
	if got := f.PublicName(storedName); got != publicName {
		f.t.Errorf("PublicName(%q) = %q, want %q", storedName, got, publicName)
	}
	if got := f.StoredNameFromPublic(f.machine, publicName); got != storedName {
		f.t.Errorf("StoredNameFromPublic(%q) = %q, want %q", publicName, got, storedName)
	}
}

func TestStoredNameDependsOnHomeNamespace(t *testing.T) {
	for _, c := range []struct {
		firstTableName string // of the workload api.shop, from which the home namespace is recorded
		workload       string
		want           string
	}{
		{"api", "api.shop", "api"},
		{"api", "api.blog", "api@blog"},
		{"api", "api.blog.shop", "api.blog"},
		{"api.shop", "api.shop", "api.shop"},
		{"api.shop", "api.v2.blog", "api.v2.blog"},
	} {
		f := newFixture(t)
		f.apply(HomeNamespaceCommand(workloadRecord(c.firstTableName, "api.shop"), time.UnixMilli(0)))
		f.LoadHomeNamespace(f.machine)
		if got := f.StoredName("any", c.workload); got != c.want {
			t.Errorf("after %s, StoredName of %s = %q, want %q", c.firstTableName, c.workload, got, c.want)
		}
		if got, want := f.NamespaceOf(f.machine, c.want), parseWorkload(c.workload).namespace; got != want {
			t.Errorf("after %s, NamespaceOf(%q) = %q, want %q", c.firstTableName, c.want, got, want)
		}
	}
}

func TestNothingIsTranslatedWithoutHomeNamespace(t *testing.T) {
	f := newFixture(t)
	f.publish(workloadRecord("api.blog", "api.blog"))
	f.expectLookup("api.blog", "api.blog")
	for kind, r := range map[string]*Resolver{"new": f.Resolver, "nil": nil} {
		if got := r.StoredName("api", "api.blog"); got != "api" {
			t.Errorf("StoredName(api, api.blog) of a %s Resolver = %q, want api", kind, got)
		}
		if got := r.PublicName("api@blog"); got != "api@blog" {
			t.Errorf("PublicName(api@blog) of a %s Resolver = %q, want it unchanged", kind, got)
		}
	}
}

func TestCallsFollowWorkloadWhenMoreNamespacesAreWatched(t *testing.T) {
	f := newFixtureWithHome(t)
	f.publish(workloadRecord("api", "api.shop"))
	f.expectPublicName("api", "api")

	f.watch("shop", "blog")
	f.publish(workloadRecord("api.shop", "api.shop"))
	f.publish(workloadRecord("api.blog", "api.blog"))
	f.expectLookup("api", "api.shop") // the newer of its two records
	f.publish(&wire.FunctionRecord{Name: "api", Deleted: true})
	f.expectPublicName("api", "api.shop")
	f.expectPublicName("api@blog", "api.blog")

	if got := f.publish(&wire.FunctionRecord{Name: "api.blog", Deleted: true}); !slices.Contains(got, "api@blog") {
		t.Errorf("ApplyTableChange of the deletion of api.blog = %q, want a list with api@blog", got)
	}
	f.expectLookup("api@blog", "")
}

func TestCallsNeverPassToNamesakeInOtherNamespace(t *testing.T) {
	f := newFixtureWithHome(t)
	f.watch("blog")
	f.publish(workloadRecord("api", "api.blog"))
	f.expectLookup("api", "")
	f.expectLookup("api@blog", "api")
	f.apply(raftcmd.Accept{ID: raftcmd.ID{1}, Function: "api"})
	f.expectPublicName("api", "api.shop")

	// A workload's own name may contain a dot.
	f.publish(workloadRecord("api.shop", "api.shop.blog"))
	f.expectLookup("api", "")
	f.expectPublicName("api", "api@shop")
}

func TestIsUnwatched(t *testing.T) {
	for _, c := range []struct {
		watched    []string
		storedName string
		want       bool
	}{
		{[]string{"blog"}, "api", true},
		{[]string{"blog"}, "api@blog", false},
		{[]string{"blog"}, "mailer", false},
		{[]string{"*"}, "api", false},
		{nil, "api", false},
	} {
		f := newFixtureWithHome(t)
		f.watch(c.watched...)
		f.registerWorker("mailer", "")
		if got := f.IsUnwatched(f.machine, c.storedName); got != c.want {
			t.Errorf("IsUnwatched(%q) while watching %q = %v, want %v", c.storedName, c.watched, got, c.want)
		}
	}
}

func TestWorkersOfOtherNamespaceHoldTheirName(t *testing.T) {
	f := newFixtureWithHome(t)
	f.watch("shop", "blog")
	record := workloadRecord("api.shop", "api.shop")
	f.publish(record)
	if got, want := f.registerWorker("api", "blog"), []string{"api"}; !slices.Equal(got, want) {
		t.Errorf("LoadWorkerNames after the registration = %q, want %q", got, want)
	}
	f.expectLookup("api", "")
	if got := f.StoredNameFromPublic(f.machine, "api.shop"); got != unusedStoredName {
		t.Errorf("StoredNameFromPublic(api.shop) = %q, want %q", got, unusedStoredName)
	}
	if _, ok := f.WaitingWorkload("api"); !ok {
		t.Error("WaitingWorkload(api) finds nothing, want api.shop")
	}
	if got, want := f.HoldReason(record), "hold the name api "; !strings.Contains(got, want) {
		t.Errorf("HoldReason = %q, want a text with %q", got, want)
	}

	f.changeWorkers(fsm.StateOf[*worker.State](f.machine).DeleteNamesCommand(map[string]bool{"api": true}))
	f.expectLookup("api", "api.shop")
	if got := f.HoldReason(record); got != "" {
		t.Errorf("HoldReason after the workers' record is deleted = %q, want none", got)
	}
}

func TestIsForeign(t *testing.T) {
	trusting := workloadRecord("api.shop", "api.shop")
	trusting.TrustsOtherNamespaces = true
	for _, c := range []struct {
		name            string
		record          *wire.FunctionRecord
		workerNamespace string
		want            bool
	}{
		{"another namespace", workloadRecord("api.shop", "api.shop"), "blog", true},
		{"the same namespace", workloadRecord("api.shop", "api.shop"), "shop", false},
		{"namespaces that trust each other", trusting, "blog", false},
		{"no Kubernetes workload", &wire.FunctionRecord{Name: "api"}, "blog", false},
		{"workers of SlimFaas and another namespace", workloadRecord("api.shop", "api.shop"), "", true},
		{"workers of SlimFaas and its namespace", workloadRecord("api.slimfaas", "api.slimfaas"), "", false},
		{"workers of SlimFaas and the only watched namespace", workloadRecord("api", "api.shop"), "", false},
	} {
		if got := IsForeign(c.record, c.workerNamespace); got != c.want {
			t.Errorf("IsForeign with %s = %v, want %v", c.name, got, c.want)
		}
	}
}
