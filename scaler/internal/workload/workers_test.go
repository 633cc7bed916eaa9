package workload_test

import (
	"cmp"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/publisher"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func newSetAndWorkerList(namespace string) (*workload.Set, *wire.WatchWorkersResponse) {
	set := workload.New(time.Now, slog.New(slog.DiscardHandler))
	set.Namespace = namespace
	set.Reset([]orchestrator.Workload{{Key: "shop", Name: "shop", Namespace: "team", Kind: "StatefulSet"}}, nil)
	list := &wire.WatchWorkersResponse{Workers: []*wire.Worker{
		{Id: "b", Function: "thumbs", Edge: "10.0.0.1:5004", Session: 7, MaxMessage: 9},
		{Id: "a", Function: "thumbs", MaxMessage: 5, Silent: true},
	}}
	for _, name := range []string{"thumbs", "shop", "shop.team"} {
		list.Functions = append(list.Functions,
			&wire.WorkerFunction{Name: name, Specification: function.Encode(function.Default())})
	}
	return set, list
}

func TestWorkerFunctionsDoNotShadowWorkloads(t *testing.T) {
	for ownNamespace, want := range map[string]string{"slimfaas": "slimfaas", "": "team"} {
		set, list := newSetAndWorkerList(ownNamespace)
		set.UpdateWorkers(list)
		snapshot := set.Snapshot()
		f := snapshot.Functions["thumbs"]
		if len(snapshot.Functions) != 2 || snapshot.Functions["shop"].Kind != "StatefulSet" {
			t.Errorf("the functions are %v", snapshot.Functions)
		}
		if !f.ExternallyManaged || f.DesiredReplicas != 2 || f.ReadyReplicas() != 1 || f.Spec.MaxMessage != 5 ||
			f.Namespace != want ||
			f.TrustsOtherNamespaces != (ownNamespace == "") {
			t.Errorf("with the namespace %q: %+v", ownNamespace, f)
		}
		set.UpdateWorkers(list)
		if set.Snapshot() != snapshot {
			t.Error("the same workers make a new view")
		}
	}
}

func TestInheritedWorkersLastUntilQueueResponds(t *testing.T) {
	buildRecord := func(set *workload.Set) *wire.FunctionRecord {
		return publisher.BuildRecord(set.Snapshot().Functions["thumbs"], 2, "", nil, func(string, string) bool {
			return false
		})
	}
	oldLeader, list := newSetAndWorkerList("slimfaas")
	oldLeader.UpdateWorkers(list)
	newLeader, _ := newSetAndWorkerList("slimfaas")
	newLeader.InheritWorkers([]*wire.FunctionRecord{buildRecord(oldLeader)})
	if !proto.Equal(buildRecord(newLeader), buildRecord(oldLeader)) {
		t.Errorf("inherited %v, want %v", buildRecord(newLeader), buildRecord(oldLeader))
	}
	newLeader.UpdateWorkers(&wire.WatchWorkersResponse{})
	newLeader.InheritWorkers([]*wire.FunctionRecord{buildRecord(oldLeader)})
	if newLeader.Snapshot().Functions["thumbs"] != nil {
		t.Error("the inherited table took precedence over the queue")
	}
}

// A record may end subscriptions only if the edge that registered the worker knows streams.
func TestWorkerRecordListsStreamsOnlyIfItsEdgeDoes(t *testing.T) {
	spec := function.Default()
	spec.SubscribeStreams = []function.StreamSubscription{{Name: "orders", MaxAgeSeconds: 60, MaxLength: 5}}
	for _, isConnected := range []bool{true, false} {
		set, list := newSetAndWorkerList("slimfaas")
		if !isConnected {
			list.Workers = nil
		}
		for _, listsStreams := range []bool{true, false, true} {
			list.Functions = []*wire.WorkerFunction{
				{Name: "thumbs", Specification: function.Encode(spec), ListsStreams: listsStreams},
			}
			set.UpdateWorkers(list)
			fn := cmp.Or(set.Snapshot().Functions["thumbs"], set.WorkerFunction("thumbs"))
			record := publisher.BuildRecord(fn, 0, "", nil, func(string, string) bool { return false })
			published, err := function.Decode(record.GetSpecification())
			if err != nil || record.GetListsStreams() != listsStreams || len(published.SubscribeStreams) != 1 {
				t.Errorf("connected %t, listing streams %t: got %v, %v", isConnected, listsStreams, record, err)
			}
		}
	}
}
