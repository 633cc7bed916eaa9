package servers

import (
	"strings"
	"testing"
	"time"
)

// serverTest is a subtest together with the server that it runs against.
type serverTest struct {
	name   string
	server server
	run    func(t *testing.T, s stack, function string)
}

// TestOrdinaryServers runs all subtests in parallel on one stack, because the servers are mostly idle.
func TestOrdinaryServers(t *testing.T) {
	node := server{name: "patient", probe: "node --version", debianPackage: "nodejs", command: `node, server.js, "{port}"`}
	shortTimeout, busy := node, node
	shortTimeout.annotations = `, SlimFaas/Configuration: '{"DefaultSync":{"HttpTimeout":1}}'`
	busy.name = "busy"
	compared, longIdle := shortTimeout, shortTimeout
	compared.name, longIdle.name = "beside", "allowed"
	// long enough while a dozen servers start
	compared.annotations = strings.Replace(compared.annotations, `"HttpTimeout":1`, `"HttpTimeout":3`, 1)
	longIdle.annotations += `, SlimFaas/CallerIdleTimeout: "5m"`
	tests := []serverTest{
		{"no call is lost when workers are replaced", recyclingServer("replaced"), testGETsSurviveWorkerRecycling},
		{"few POSTs fail when workers are replaced", recyclingServer("replaced-posts"), testFewPOSTsFailOnWorkerRecycling},
		{"concurrent calls to a serial server", serialServer("one-awake"),
			func(t *testing.T, s stack, f string) { testConcurrentCallsToSerialServer(t, s, f, true) }},
		{"concurrent calls to a sleeping serial server", serialServer("one-asleep"),
			func(t *testing.T, s stack, f string) { testConcurrentCallsToSerialServer(t, s, f, false) }},
		{"async calls survive 429", busy, testAsyncCallsSurvive429},
		{"every async call is done", serialServer("one-async"), func(t *testing.T, s stack, f string) {
			testAsyncBurstSucceeds(t, s, f, "/slow", true, pickSize(40, 200))
		}},
		{"every async call is done from sleep", serialServer("one-async-asleep"), func(t *testing.T, s stack, f string) {
			testAsyncBurstSucceeds(t, s, f, "/slow", false, pickSize(40, 200))
		}},
		{"timeout spares slow streams", shortTimeout, testTimeoutSparesSlowStreams},
		{"request targets are unchanged", serialServer("targets"), testTargetsUnchanged},
		{"parity with other proxies", compared, testParityWithOtherProxies},
	}
	if fullSize {
		tests = append(tests, serverTest{"a caller may pause for longer where the function says so", longIdle,
			func(t *testing.T, s stack, f string) { testCallerPauses(t, allEndpoints(t, s, f), 75*time.Second) }})
	}
	for _, s := range commonServers {
		tests = append(tests, serverTest{s.name + " responses are unchanged", s, testResponsesUnchanged})
	}
	var servers []server
	for _, test := range tests {
		servers = append(servers, test.server)
	}
	s := startStack(t, servers...)
	t.Run("side by side", func(t *testing.T) { // makes the parallel subtests finish before the stack stops
		for _, test := range tests {
			t.Run(test.name, func(t *testing.T) {
				test.server.skipUnlessInstalled(t)
				t.Parallel()
				test.run(t, s.forSubtest(t), test.server.name)
			})
		}
		t.Run("Node specifics", func(t *testing.T) {
			node.skipUnlessInstalled(t)
			t.Parallel()
			testNoContentTypeAdded(t, s.forSubtest(t), "node")
			testEarlyHints(t, s.forSubtest(t), "node")
			testLongLogLine(t, s.forSubtest(t), "node")
		})
	})
}
