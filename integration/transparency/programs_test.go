package transparency

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// interopCases are those of gRPC's interoperability tests that need neither credentials nor a load balancer.
var interopCases = []string{
	"empty_unary", "large_unary", "client_streaming", "server_streaming", "ping_pong", "empty_stream",
	"timeout_on_sleeping_server", "cancel_after_begin", "cancel_after_first_response", "custom_metadata",
	"status_code_and_message", "special_status_message", "unimplemented_method", "unimplemented_service",
}

func TestGRPCInterop(t *testing.T) {
	if !isFullSize {
		t.Skip("it runs with SLIMFAAS_FULL=1")
	}
	interop := buildInterop(t)
	for name, e := range newFixture(t).serveProgram(t, interop) {
		for _, testCase := range interopCases {
			t.Run(name+","+testCase, func(t *testing.T) {
				runProgram(t, 0, interop, append(e.interopFlags(), testCase)...)
			})
		}
	}
}

// TestCurlLogsInWithNTLM has no "--ntlm --parallel" over HTTP/2. At the first challenge, curl marks that connection for
// closing, and abandons its other handshakes whatever the server responds.
func TestCurlLogsInWithNTLM(t *testing.T) {
	if !isFullSize {
		t.Skip("it runs with SLIMFAAS_FULL=1, and needs curl and node")
	}
	script, err := filepath.Abs("testdata/servers/ntlm.js")
	harness.Must(t, err)
	for name, e := range newFixture(t).serveProgram(t, "node", script) {
		expectUser := func(user, options string) {
			common := "--no-progress-meter --insecure --noproxy * --header Host:" + e.host + " " + e.url() + "/[1-6] "
			if got := runProgram(t, 0, "curl", strings.Fields(common+options)...); got != strings.Repeat(user+"\n", 6) {
				t.Errorf("%s: curl %s was served as %q, want %s", name, options, got, user)
			}
		}
		for _, options := range []string{
			"--ntlm --parallel --http1.1", "--ntlm --parallel --parallel-immediate --http1.1", "--anyauth --parallel",
			"--ntlm", "--ntlm --data x=1",
		} {
			expectUser("alice", options+" --user alice:password")
			expectUser("nobody", "--parallel")
		}
		expectUser("nobody", "--ntlm --user alice:wrong")
	}
}

// TestLongConnections outlasts every default timer, including the one after which a function sleeps.
func TestLongConnections(t *testing.T) {
	if !isFullSize {
		t.Skip("it runs with SLIMFAAS_FULL=1, and needs node and npm")
	}
	const duration = 15 * time.Minute
	interop := buildInterop(t)
	dir := t.TempDir()
	harness.Must(t, os.CopyFS(dir, os.DirFS("testdata/socketio")))
	runProgram(t, 0, "npm", "install", "--prefix", dir, "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund")
	fx := newFixture(t)
	commands := map[string][]string{}
	for name, e := range fx.serveProgram(t, "node", filepath.Join(dir, "server.js")) {
		commands["socket.io,"+name] = []string{
			"node", filepath.Join(dir, "client.js"), e.url(), e.host, fmt.Sprint(duration.Seconds()), e.caFile,
		}
	}
	for name, e := range fx.serveProgram(t, interop) {
		for _, watch := range []string{"quiet_before_header", "quiet_after_header"} {
			flags := append(e.interopFlags(), "-quiet="+duration.String(), watch)
			commands["grpc,"+watch+","+name] = append([]string{interop}, flags...)
		}
	}
	t.Parallel() // with TestTransparency, which must not compete with the builds above
	var clients sync.WaitGroup
	for name, command := range commands {
		clients.Go(func() {
			t.Run(name, func(t *testing.T) { runProgram(t, duration, command[0], command[1:]...) })
		})
	}
	clients.Wait()
}

// An endpoint tells a client program how to reach a server.
type endpoint struct {
	address, host string
	caFile        string // empty without TLS
}

func (e endpoint) url() string {
	if e.caFile != "" {
		return "https://" + e.address
	}
	return "http://" + e.address
}

func (e endpoint) interopFlags() []string {
	return []string{"-address=" + e.address, "-host=" + e.host, "-ca=" + e.caFile}
}

// serveProgram runs a server that listens on $PORT, both alone and as a sleeping function with default settings. It
// returns the endpoints by name.
func (fx *fixture) serveProgram(t *testing.T, command ...string) map[string]endpoint {
	const host = "app.example.com"
	directPort := cluster.ReservePortRange(t, 2)
	functionPort := directPort + 1
	startProcess(t, "env", append([]string{fmt.Sprint("PORT=", directPort)}, command...)...)
	c := cluster.Start(t, cluster.Options{
		Queues:   1,
		Edges:    2,
		Ports:    10,
		Programs: basePrograms,
		Env:      []string{"EDGE_PUBLIC_ADDRESS=127.0.0.1:0"},
		Functions: fmt.Sprintf(`  app:
    command: ['%s']
    health: {tcp: true}
    annotations: {SlimFaas/Host: %s, SlimFaas/Listen: "%d"}
`, strings.Join(command, "', '"), host, functionPort),
		Prelude: map[string]string{"edge": fmt.Sprintf(`if [ "$EDGE_NAME" = edge-0 ]
then export EDGE_LISTEN_PORTS=%d
else export EDGE_TLS_CERT_FILE='%[2]s' EDGE_TLS_KEY_FILE='%[2]s'
fi`, functionPort, fx.tlsFile)},
	})
	endpoints := map[string]endpoint{
		"direct": {address: fmt.Sprint("127.0.0.1:", directPort), host: host},
		"host":   {address: strings.TrimPrefix(c.URL(0), "http://"), host: host},
		"port":   {address: fmt.Sprint("127.0.0.1:", functionPort), host: "localhost"},
		"tls":    {address: strings.TrimPrefix(c.URL(1), "http://"), host: host, caFile: fx.tlsFile},
	}
	for name, e := range endpoints {
		awaitListener(t, name, e.address)
	}
	return endpoints
}

// buildInterop builds the program in the directory interop, and returns its path.
func buildInterop(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "interop")
	runProgram(t, 0, "go", "build", "-ldflags=-s -w", "-o", program, "./interop")
	return program
}
