package transparency

import (
	"testing"
	"time"
)

// serverTest is a subtest together with the server that it runs against.
type serverTest struct {
	name   string
	server realServer
	run    func(t *testing.T, s serverStack, function string)
}

// TestOrdinaryServers puts SlimFaas in front of gunicorn, uvicorn, and the built-in servers of Python, Node, PHP and
// Java. It must do as well as the best of a direct connection, Go's ReverseProxy and nginx. All subtests run in
// parallel on one stack, because the servers are mostly idle.
func TestOrdinaryServers(t *testing.T) {
	nodeServer := realServer{
		name:           "patient",
		versionCommand: "node --version",
		debianPackage:  "nodejs",
		command:        `node, server.js, "{port}"`,
	}
	shortTimeoutServer, rateLimitedServer := nodeServer, nodeServer
	// A shorter timeout would expire on a loaded machine, where a dozen servers start at the same time.
	shortTimeoutServer.annotations = `, SlimFaas/Configuration: '{"DefaultSync":{"HttpTimeout":4}}'`
	rateLimitedServer.name = "busy"
	parityServer, longIdleServer := shortTimeoutServer, shortTimeoutServer
	parityServer.name = "beside"
	longIdleServer.name = "allowed"
	longIdleServer.annotations += `, SlimFaas/CallerIdleTimeout: "5m"`
	tests := []serverTest{
		{"no GET is lost when gunicorn recycles workers", recyclingServer("replaced"), testGETsSurviveWorkerRecycling},
		{"few POSTs fail when gunicorn recycles workers",
			recyclingServer("replaced-posts"), testFewPOSTsFailOnWorkerRecycling},
		{"concurrent calls to a serial server", serialServer("one-awake"),
			func(t *testing.T, s serverStack, function string) {
				testConcurrentCallsToSerialServer(t, s, function, true)
			}},
		{"concurrent calls to a sleeping serial server", serialServer("one-asleep"),
			func(t *testing.T, s serverStack, function string) {
				testConcurrentCallsToSerialServer(t, s, function, false)
			}},
		{"async calls survive 429", rateLimitedServer, testAsyncCallsSurvive429},
		{"async burst succeeds", serialServer("one-async"), func(t *testing.T, s serverStack, function string) {
			testAsyncBurstSucceeds(t, s, function, "/slow", true, pickSize(40, 200))
		}},
		{"async burst succeeds after a cold start", serialServer("one-async-asleep"), func(
			t *testing.T, s serverStack, function string,
		) {
			testAsyncBurstSucceeds(t, s, function, "/slow", false, pickSize(40, 200))
		}},
		{"timeout does not interrupt slow streams", shortTimeoutServer, testTimeoutDoesNotInterruptSlowStreams},
		{"request targets are unchanged", serialServer("targets"), testTargetsUnchanged},
		{"parity with other proxies", parityServer, testParityWithOtherProxies},
	}
	if isFullSize {
		tests = append(tests, serverTest{"CallerIdleTimeout allows longer pauses", longIdleServer,
			func(t *testing.T, s serverStack, function string) {
				testCallerPauses(t, allEndpoints(t, s, function), 75*time.Second)
			}})
	}
	for _, s := range commonServers {
		tests = append(tests, serverTest{s.name + " responses are unchanged", s, testResponsesUnchanged})
	}
	var servers []realServer
	for _, test := range tests {
		servers = append(servers, test.server)
	}
	s := startServerStack(t, servers...)
	t.Run("side by side", func(t *testing.T) { // makes the parallel subtests finish before the stack stops
		for _, test := range tests {
			t.Run(test.name, func(t *testing.T) {
				test.server.skipUnlessInstalled(t)
				t.Parallel()
				test.run(t, s.forSubtest(t), test.server.name)
			})
		}
		t.Run("Node specifics", func(t *testing.T) {
			nodeServer.skipUnlessInstalled(t)
			t.Parallel()
			testNoContentTypeAdded(t, s.forSubtest(t), "node")
			testEarlyHints(t, s.forSubtest(t), "node")
			testLongLogLine(t, s.forSubtest(t), "node")
		})
	})
}
