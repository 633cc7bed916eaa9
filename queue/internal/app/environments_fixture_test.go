package app

import (
	"archive/zip"
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// This file must compile at the commit that writes a folder. See testdata/README.md.

// namespaceFolders maps the name of each folder in testdata to the namespaces that were watched first.
var namespaceFolders = map[string]string{"home": "prod", "nohome": "*"}

// storedCallID is the ID of the call that waits for the worker pdf in those folders.
var storedCallID = []byte("\x00\xdc\x6a\xcf\xac\x00\x70\x00\x80pdfcall")

// applyRecord publishes a record as a scaler in the namespace "own" would.
func (k *kubeQueue) applyRecord(record *wire.FunctionRecord, spec function.Specification) {
	k.scalerEpoch++
	record.Version = &wire.Version{Epoch: k.scalerEpoch, Seq: 1}
	record.OwnNamespace = "own"
	record.ListsStreams = true
	record.Specification = function.Encode(spec)
	for _, node := range k.nodes {
		node.functionTable.Apply(record)
	}
}

// deploySubscriber adds the workload NAME.NAMESPACE with a subscription to a stream such as "Private:refunds".
func (k *kubeQueue) deploySubscriber(workload, streamName string) {
	spec, _ := function.Parse(workload, map[string]string{
		function.AnnotationFunction:        "true",
		function.AnnotationSubscribeStream: streamName,
	})
	_, namespace, _ := strings.Cut(workload, ".")
	record := &wire.FunctionRecord{Name: workload, Workload: workload, Namespace: namespace}
	if !k.scaledToZero {
		record.Replicas = []*wire.Replica{{Name: "api-0", State: wire.ReplicaState_REPLICA_STATE_READY}}
	}
	k.applyRecord(record, spec)
}

func (k *kubeQueue) awaitSubscriptionCount(want int) {
	k.t.Helper()
	k.eventually("the subscriptions are started", func() bool {
		count := 0
		k.leader.node.View(func(m *fsm.Machine) { _, count = fsm.StateOf[*stream.State](m).Counts() })
		return count == want
	})
}

func replicaIn(namespace string) *wire.StreamCaller {
	return &wire.StreamCaller{InNamespace: true, Namespace: namespace, Trusted: true}
}

// publishAs publishes a message, and returns the status and the body of the refusal, if any.
func (k *kubeQueue) publishAs(caller *wire.StreamCaller, streamName, body string) (status uint32, refusal string) {
	k.t.Helper()
	payload, _ := proto.Marshal(&wire.StoredRequest{Method: "POST", Path: "/", Body: []byte(body)})
	message := &wire.PublishMessage{Id: newID(), Stream: streamName, Payload: payload, Caller: caller}
	result := k.submit(k.client, &wire.Op{Op: &wire.Op_Publish{Publish: message}})[0]
	if result.GetCode() == wire.Code_CODE_OK {
		return 202, ""
	}
	return result.GetData().GetAnswer().GetStatus(), string(result.GetData().GetAnswer().GetBody())
}

func (k *kubeQueue) mustPublish(caller *wire.StreamCaller, streamName, body string) {
	k.t.Helper()
	if status, refusal := k.publishAs(caller, streamName, body); status != 202 {
		k.t.Fatalf("publishing %q to %s = %d %s, want 202", body, streamName, status, refusal)
	}
}

// TestWriteNamespaceFolders stores a shared stream, a private stream and a worker, each with a backlog.
func TestWriteNamespaceFolders(t *testing.T) {
	prefix := os.Getenv("SLIMFAAS_WRITE_FOLDERS")
	if prefix == "" {
		t.Skip("SLIMFAAS_WRITE_FOLDERS is not set: see testdata/README.md")
	}
	for name, firstWatched := range namespaceFolders {
		t.Run(name, func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				k := newKubeQueue(t, 1, allowStreams)
				k.scaledToZero = true
				k.publishTable(firstWatched, "api.prod")
				k.publishTable("*", "api.prod")
				k.deploySubscriber("billing.prod", "orders")
				k.deploySubscriber("billing.staging", "orders")
				k.deploySubscriber("ledger.staging", "Private:refunds")
				k.awaitSubscriptionCount(3)
				k.mustPublish(&wire.StreamCaller{}, "orders", "old from outside")
				k.mustPublish(replicaIn("prod"), "orders", "old from prod")
				k.mustPublish(replicaIn("staging"), "orders", "old from staging")
				k.mustPublish(replicaIn("staging"), "refunds", "old refund")
				k.putWorkerName("pdf", "staging")
				k.applyRecord(&wire.FunctionRecord{Name: "pdf", Namespace: "staging", Kind: wire.KindWorker}, function.Default())
				if r := k.submit(k.client, acceptOp(storedCallID, "pdf", "old call"))[0]; r.GetCode() != wire.Code_CODE_OK {
					t.Fatalf("result of the worker's call = %v, want CODE_OK", r)
				}
				k.leader.shutdown(t)
				zipFolder(t, k.leader.config.DataDir, prefix+"-"+name+".zip")
			})
		})
	}
}

func zipFolder(t *testing.T, dir, path string) {
	t.Helper()
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	archive := zip.NewWriter(file)
	for _, err := range []error{archive.AddFS(os.DirFS(dir)), archive.Close(), file.Close()} {
		if err != nil {
			t.Fatal(err)
		}
	}
}
