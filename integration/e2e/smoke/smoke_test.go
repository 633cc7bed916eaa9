// Package smoke tries each main feature once, on one stack of real processes with three queue nodes. It is the
// end-to-end part of `make test`; the details of each feature are tested in e2e and faults.
package smoke

import (
	"fmt"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// stack is a subtest's handle on the shared stack.
type stack struct {
	*cluster.Cluster
	records harness.Records
	runs    harness.RunLog
	tcpPort int
}

func startStack(t *testing.T) stack {
	s := stack{records: harness.NewRecords(t), runs: harness.NewRunLog(t), tcpPort: cluster.ReservePortRange(t, 1)}
	type annotations = map[string]string
	functions := s.records.FunctionsYAML(
		harness.Function{
			Name: "web",
			Annotations: annotations{
				"ReplicasMin": "1", "Host": "web.example", "SubscribeEvents": "greeting",
			},
		},
		harness.Function{Name: "sleeper", Annotations: annotations{"TimeoutSecondBeforeSetReplicasMin": "1"}},
		harness.Function{Name: "scaled"},
		harness.Function{Name: "private", Annotations: annotations{"DefaultVisibility": "Private"}},
		harness.Function{Name: "tasks", Annotations: annotations{"Configuration": `{"DefaultAsync":{"TimeoutRetries":[0,0,0]}}`}},
		harness.Function{Name: "billing", Annotations: annotations{"SubscribeStream": "orders"}},
	) + fmt.Sprintf(`  echo:
    command: [%q]
    environment: {RECORD: %q, TCP_GREETING: "hello "}
    annotations: {SlimFaas/Function: "true", SlimFaas/Listen: %d/tcp}
`, harness.RecorderPath, s.records.Path("echo"), s.tcpPort)
	s.Cluster = cluster.Start(t, cluster.Options{
		Queues:    3,
		Functions: functions,
		Extra:     s.runs.JobYAML(1),
		Env:       []string{fmt.Sprint("EDGE_LISTEN_PORTS=", s.tcpPort)},
	})
	return s
}

func TestSmoke(t *testing.T) {
	shared := startStack(t)
	for _, feature := range []struct {
		name string
		test func(*testing.T, stack)
	}{
		{"sync call", testSyncCall},
		{"host name", testHostName},
		{"private function", testPrivateFunction},
		{"TCP port", testTCPPort},
		{"async retry", testAsyncRetry},
		{"dead letter", testDeadLetter},
		{"event", testEvent},
		{"stream", testStream},
		{"job", testJob},
		{"data", testData},
		{"worker", testWorker},
		{"scale out", testScaleOut},
		{"sleep and wake", testSleepAndWake},
		{"diagnostics", testDiagnostics},
		{"queue failover", testQueueFailover},
	} {
		t.Run(feature.name, func(t *testing.T) {
			s := shared
			s.Cluster = shared.With(t)
			feature.test(t, s)
		})
	}
}
