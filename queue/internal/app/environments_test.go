package app

import (
	"archive/zip"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/environment"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/wireconnect"
)

var (
	unassignedCaller = &wire.StreamCaller{}
	operatorCaller   = &wire.StreamCaller{Operator: true}
)

func podIn(namespace string) *wire.StreamCaller { return &wire.StreamCaller{Environment: namespace} }

func (k *kubeQueue) setRules(rules *wire.NamespaceRules) {
	k.applyRecord(&wire.FunctionRecord{Name: environment.RulesRecord, NamespaceRules: rules}, function.Default())
}

// newEnvironmentsQueue returns a queue that keeps all namespaces apart.
func newEnvironmentsQueue(t *testing.T, configure ...func(*Config)) *kubeQueue {
	t.Helper()
	k := newKubeQueue(t, 1, append(configure, allowStreams)...)
	k.publishTable("*", "api.prod")
	k.setRules(&wire.NamespaceRules{})
	return k
}

// expectDeliveries lets all deliveries succeed. Each has the form "FUNCTION STREAM: BODY".
func (k *kubeQueue) expectDeliveries(want ...string) {
	k.t.Helper()
	var got []string
	for range want {
		grant, request := k.edge.nextGrant(), &wire.StoredRequest{}
		if err := proto.Unmarshal(grant.GetPayload(), request); err != nil {
			k.t.Fatal(err)
		}
		got = append(got, fmt.Sprintf("%s %s: %s", grant.GetFunction(), request.GetHeaders()[0].GetValues()[0], request.GetBody()))
		k.edge.respond(grant, 200)
	}
	k.edge.expectNoGrant("a further delivery", time.Second)
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		k.t.Errorf("deliveries = %q, want %q", got, want)
	}
}

func (k *kubeQueue) expectStreams(want string) {
	k.t.Helper()
	var names []string
	k.leader.node.View(func(m *fsm.Machine) {
		for _, s := range fsm.StateOf[*stream.State](m).Streams() {
			names = append(names, s.Name())
		}
	})
	if got := strings.Join(names, " "); got != want {
		k.t.Errorf("streams = %s, want %s", got, want)
	}
}

func (k *kubeQueue) expectRefusal(caller *wire.StreamCaller, streamName string, wantStatus uint32, wantText string) {
	k.t.Helper()
	if status, refusal := k.publishAs(caller, streamName, "refused"); status != wantStatus || !strings.Contains(refusal, wantText) {
		k.t.Errorf("publishing to %s as %v = %d %s, want %d with %q", streamName, caller, status, refusal, wantStatus, wantText)
	}
}

func (k *kubeQueue) leaderURL() string {
	address, _ := k.leader.Addr()
	return "http://" + address.String()
}

func (k *kubeQueue) expectStreamResponse(request *wire.StreamRequest, wantStatus uint32, wantText string) string {
	k.t.Helper()
	client := wireconnect.NewStreamServiceClient(k.newHTTPClient(), k.leaderURL(),
		connect.WithInterceptors(bearerToken(k.tokens["edge"])))
	resp, err := client.ServeStreams(k.t.Context(), connect.NewRequest(request))
	if err != nil {
		k.t.Fatal(err)
	}
	answer := resp.Msg.GetAnswer()
	if answer.GetStatus() != wantStatus || !strings.Contains(string(answer.GetBody()), wantText) {
		k.t.Errorf("%v = %d %s, want %d with %q", request, answer.GetStatus(), answer.GetBody(), wantStatus, wantText)
	}
	return string(answer.GetBody())
}

func (k *kubeQueue) expectNameProblems(want string) {
	k.t.Helper()
	report, err := k.client.Demand(k.t.Context(), connect.NewRequest(&wire.DemandRequest{WithHealth: true}))
	if err != nil {
		k.t.Fatal(err)
	}
	var got string
	for _, n := range report.Msg.GetSharedStreams() {
		got += fmt.Sprint("shared ", n.GetName(), n.GetNamespaces())
	}
	for _, n := range report.Msg.GetAmbiguousNames() {
		got += fmt.Sprint("ambiguous ", n.GetName(), n.GetNamespaces())
	}
	if got != want {
		k.t.Errorf("problems with names = %q, want %q", got, want)
	}
}

func TestEachNamespaceHasItsOwnStreams(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newEnvironmentsQueue(t)
		for _, namespace := range []string{"pr-1", "prod"} {
			k.deploySubscriber("billing."+namespace, "orders")
			k.deploySubscriber("ledger."+namespace, "Private:refunds")
		}
		k.deploySubscriber("blog.prod", "posts")
		k.mustPublish(replicaIn("prod"), "refunds", "refund")
		k.expectStreams("orders@pr-1 orders@prod posts@prod refunds@pr-1 refunds@prod")
		k.mustPublish(podIn("pr-1"), "orders", "seed")
		k.mustPublish(unassignedCaller, "orders@pr-1", "named")
		k.mustPublish(unassignedCaller, "posts", "only one")
		k.expectRefusal(unassignedCaller, "orders", 409, "orders@pr-1 or orders@prod")
		k.expectNameProblems("ambiguous orders[pr-1 prod]")
		k.expectRefusal(unassignedCaller, "refunds", 404, "")
		k.expectRefusal(unassignedCaller, "refunds@prod", 404, "")
		k.expectRefusal(podIn("pr-1"), "posts", 404, "")
		k.expectRefusal(podIn("pr-1"), "refunds", 404, "")
		k.expectRefusal(&wire.StreamCaller{Internal: true}, "orders@typo", 404, "")
		k.setRules(&wire.NamespaceRules{DefaultNamespace: "prod"})
		k.mustPublish(unassignedCaller, "orders", "webhook")
		k.expectNameProblems("")
		k.expectDeliveries("ledger.prod refunds: refund", "billing.pr-1 orders: seed", "billing.pr-1 orders: named",
			"blog.prod posts: only one", "billing.prod orders: webhook")

		k.mustPublish(replicaIn("pr-1"), "posts", "creates its own")
		k.expectDeliveries()
		list := &wire.StreamRequest{Operation: wire.StreamOperation_STREAM_OPERATION_LIST, Caller: replicaIn("pr-1")}
		if body := k.expectStreamResponse(list, 200, `"Name":"orders"`); strings.Contains(body, "@") {
			t.Errorf("a function's list = %s, want only short names", body)
		}
		list.Caller = operatorCaller
		k.expectStreamResponse(list, 200, `"Name":"posts@pr-1"`)
		k.expectStreamResponse(&wire.StreamRequest{
			Operation: wire.StreamOperation_STREAM_OPERATION_GET_SUBSCRIPTION,
			Caller:    operatorCaller,
			Stream:    "orders",
			Item:      []byte("billing"),
		}, 200, `"billing.prod"`)
	})
}

// connectSharedWorker adds a worker in the namespace of SlimFaas that subscribes to "orders".
func (k *kubeQueue) connectSharedWorker() {
	spec, _ := function.Parse("audit", map[string]string{function.AnnotationSubscribeStream: "orders"})
	k.applyRecord(&wire.FunctionRecord{
		Name:      "audit.own",
		Namespace: "own",
		Kind:      wire.KindWorker,
		Replicas:  []*wire.Replica{{Name: "api-0", State: wire.ReplicaState_REPLICA_STATE_READY}},
	}, spec)
}

func TestPolledStreamBelongsToTheDefaultNamespace(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newKubeQueue(t, 1, allowStreams)
		k.publishTable("prod", "api.prod")
		k.mustPublish(&wire.StreamCaller{CreatesPublic: true}, "inbox", "old")
		k.mustPublish(&wire.StreamCaller{Internal: true}, "feed", "old")
		k.publishTable("*", "api.prod")
		read := func(caller *wire.StreamCaller, name, wantCount string) {
			t.Helper()
			request := &wire.StreamRequest{Operation: wire.StreamOperation_STREAM_OPERATION_GET, Caller: caller, Stream: name}
			k.expectStreamResponse(request, 200, `"RetainedMessageCount":`+wantCount)
		}
		k.setRules(&wire.NamespaceRules{})
		read(replicaIn("prod"), "inbox", "1")
		read(&wire.StreamCaller{Internal: true, Environment: "prod"}, "feed", "1")
		k.setRules(&wire.NamespaceRules{DefaultNamespace: "prod"})
		k.expectRefusal(podIn("pr-1"), "inbox", 404, "")
		k.deploySubscriber("reader.pr-1", "inbox")
		k.mustPublish(unassignedCaller, "inbox", "webhook")
		read(replicaIn("prod"), "inbox", "2")
		k.expectDeliveries()
	})
}

func TestShortNameMeansTheOneNamespaceThatIsStillWatched(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newEnvironmentsQueue(t)
		k.deploySubscriber("billing.prod", "orders")
		k.deploySubscriber("billing.staging", "orders")
		k.awaitSubscriptionCount(2)
		k.setRules(&wire.NamespaceRules{AreJoined: true, DefaultNamespace: "prod"})
		k.mustPublish(unassignedCaller, "orders", "webhook")
		k.expectDeliveries("billing.prod orders: webhook")
	})
}

func TestSharedWorkerGetsWhatUnassignedCallersPublish(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newEnvironmentsQueue(t)
		k.connectSharedWorker()
		k.mustPublish(unassignedCaller, "orders", "first")
		k.mustPublish(podIn("prod"), "orders", "of a pod")
		k.deploySubscriber("billing.prod", "orders")
		k.mustPublish(unassignedCaller, "orders", "second")
		k.mustPublish(replicaIn("prod"), "orders", "inside")
		k.expectDeliveries("audit.own orders: first", "audit.own orders: second", "billing.prod orders: second",
			"billing.prod orders: inside", "audit.own orders: of a pod")
	})
}

func TestBacklogOutlastsTheEndOfTrust(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newKubeQueue(t, 1, allowStreams)
		k.publishTable("*", "api.prod")
		spec, _ := function.Parse("billing", map[string]string{function.AnnotationSubscribeStream: "orders"})
		k.applyRecord(&wire.FunctionRecord{
			Name:                  "billing.prod",
			Workload:              "billing.prod",
			Namespace:             "prod",
			TrustsOtherNamespaces: true,
		}, spec)
		k.applyRecord(&wire.FunctionRecord{Name: "api.prod", Deleted: true}, spec)
		k.awaitSubscriptionCount(1)
		k.mustPublish(unassignedCaller, "orders", "before")
		k.expectStreams("orders")
		k.setRules(&wire.NamespaceRules{})
		k.deploySubscriber("billing.prod", "orders")
		k.mustPublish(replicaIn("prod"), "orders", "after")
		k.expectDeliveries("billing.prod orders: before", "billing.prod orders: after")
	})
}

// registerWorker joins a worker as an edge does, and returns its function's name, or "" if it is not registered.
func (k *kubeQueue) registerWorker(f *wire.WorkerFunction, naming *wire.WorkerNaming) string {
	k.t.Helper()
	clientAs := func(role string) wireconnect.WorkerServiceClient {
		return wireconnect.NewWorkerServiceClient(k.newHTTPClient(), k.leaderURL(),
			connect.WithInterceptors(bearerToken(k.tokens[role])))
	}
	_, err := clientAs("scaler").WatchWorkers(k.t.Context(), connect.NewRequest(&wire.WatchWorkersRequest{Namespace: "own"}))
	if err != nil {
		k.t.Fatal(err)
	}
	resp, err := clientAs("edge").ChangeWorkers(k.t.Context(), connect.NewRequest(&wire.ChangeWorkersRequest{
		Session: k.edge.welcome.GetSession(),
		Joins:   []*wire.WorkerJoin{{Worker: &wire.Worker{Id: formatID(newID()), Function: f.GetName()}, Function: f, Naming: naming}},
	}))
	if err != nil {
		k.t.Fatal(err)
	}
	if resp.Msg.GetVerdicts()[0] != wire.WorkerVerdict_WORKER_VERDICT_REGISTERED {
		return ""
	}
	return resp.Msg.GetNames()[0]
}

func TestEachNamespaceHasItsOwnWorkers(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		k := newEnvironmentsQueue(t)
		k.setRules(&wire.NamespaceRules{DefaultNamespace: "prod"})
		for _, c := range []struct {
			name, namespace, environment, holder string
			isOldEdge                            bool
			want                                 string
		}{
			{name: "pdf", namespace: "pr-1", want: "pdf.pr-1"},
			{name: "pdf", namespace: "prod", want: "pdf.prod"},
			{name: "pdf.prod", namespace: "prod", want: "pdf.prod"},
			{name: "pdf.prod", namespace: "pr-1", want: "pdf.prod.pr-1"},
			{name: "pdf", environment: "staging", holder: "key:a", want: "pdf.staging"},
			{name: "pdf", holder: wire.ExternalWorkerHolder, want: ""},
			{name: "pdf", holder: "key:a", want: "pdf.own"},
			{name: "pdf", namespace: "prod", isOldEdge: true, want: ""},
			{name: "api", namespace: "prod", want: ""}, // a workload has the name
			{name: "mail", holder: "key:a", isOldEdge: true, want: "mail"},
			{name: "mail", holder: "key:a", environment: "prod", want: "mail"},
			{name: "mail", holder: "key:a", environment: "pr-1", want: "mail.pr-1"},
			{name: "mail", holder: "key:b", environment: "prod", want: "mail.prod"},
		} {
			naming := &wire.WorkerNaming{Environment: c.environment}
			if c.isOldEdge {
				naming = nil
			}
			f := &wire.WorkerFunction{Name: c.name, Namespace: c.namespace, Holder: c.holder, ListsStreams: true}
			if got := k.registerWorker(f, naming); got != c.want {
				t.Errorf("%+v is registered as %q, want %q", c, got, c.want)
			}
		}
	})
}

func TestFoldersWithSeveralNamespacesOpenWhole(t *testing.T) {
	t.Parallel()
	folders, _ := filepath.Glob("testdata/*.zip")
	if len(folders) < len(namespaceFolders) {
		t.Fatalf("folders = %q, want at least %d", folders, len(namespaceFolders))
	}
	for _, folder := range folders {
		t.Run(filepath.Base(folder), func(t *testing.T) {
			testkit.Simulate(t, func(t *testing.T) {
				k := newEnvironmentsQueue(t, func(c *Config) {
					archive, err := zip.OpenReader(folder)
					if err == nil {
						err = cmp.Or(os.CopyFS(c.DataDir, archive), archive.Close())
					}
					if err != nil {
						t.Fatal(err)
					}
				})
				k.verifyNamespaceFolder()
			})
		})
	}
}

func (k *kubeQueue) verifyNamespaceFolder() {
	k.t.Helper()
	for _, namespace := range []string{"prod", "staging", "pr-1"} {
		k.deploySubscriber("billing."+namespace, "orders")
		k.deploySubscriber("ledger."+namespace, "Private:refunds")
	}
	k.expectDeliveries("billing.prod orders: old from outside", "billing.staging orders: old from outside",
		"billing.prod orders: old from prod", "billing.staging orders: old from staging", "ledger.staging refunds: old refund")
	k.expectStreams("orders orders@pr-1 refunds refunds@pr-1 refunds@prod")
	k.setRules(&wire.NamespaceRules{DefaultNamespace: "prod"})
	k.expectNameProblems("shared orders[prod staging]")
	k.mustPublish(unassignedCaller, "orders", "webhook")
	k.mustPublish(unassignedCaller, "orders@staging", "named")
	k.mustPublish(podIn("staging"), "orders", "seed")
	k.mustPublish(replicaIn("prod"), "refunds", "of prod")
	k.mustPublish(replicaIn("staging"), "refunds", "of staging")
	k.expectDeliveries("billing.prod orders: webhook", "billing.staging orders: named", "billing.staging orders: seed",
		"ledger.prod refunds: of prod", "ledger.staging refunds: of staging")
	k.connectSharedWorker()
	k.mustPublish(unassignedCaller, "orders", "audited")
	k.expectDeliveries("billing.prod orders: audited", "audit.own orders: audited")
	k.applyRecord(&wire.FunctionRecord{Name: "audit.own", Namespace: "own", Kind: wire.KindWorker}, function.Default())

	deletion := &wire.StreamRequest{
		Operation: wire.StreamOperation_STREAM_OPERATION_DELETE,
		Caller:    operatorCaller,
		Stream:    "orders@staging",
	}
	k.expectStreamResponse(deletion, 409, "other namespaces share")
	deletion.Stream = "orders"
	k.expectStreamResponse(deletion, 204, "")
	k.mustPublish(unassignedCaller, "orders", "after the split")
	k.expectStreams("orders@pr-1 orders@prod orders@staging refunds refunds@pr-1 refunds@prod")
	k.expectDeliveries("billing.prod orders: after the split")

	for namespace, want := range map[string]string{"staging": "pdf", "prod": "pdf.prod"} {
		f := &wire.WorkerFunction{Name: "pdf", Namespace: namespace, ListsStreams: true}
		if got := k.registerWorker(f, &wire.WorkerNaming{}); got != want {
			k.t.Errorf("the worker of %s is registered as %q, want %q", namespace, got, want)
		}
	}
	k.putRecord(&wire.FunctionRecord{Name: "pdf", Namespace: "staging", Kind: wire.KindWorker})
	k.expectDelivery(storedCallID, "pdf", "", 200)
}
