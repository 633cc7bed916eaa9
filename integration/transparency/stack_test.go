package transparency

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

var (
	// basePrograms is a directory with the programs of another commit. Their timers cannot be shortened.
	basePrograms = os.Getenv("SLIMFAAS_BASE_BIN")
	isFullSize   = os.Getenv("SLIMFAAS_FULL") != "" || basePrograms != ""

	callerIdleTimeout = shortened(time.Minute)
	responseTimeout   = shortened(2 * time.Minute)
	// outlasting is longer than both.
	outlasting = responseTimeout + callerIdleTimeout/2
)

// pickSize returns small in the short run, and large at full size.
func pickSize(small, large int) int {
	if isFullSize {
		return large
	}
	return small
}

// timerDivisor is the factor by which the short run shortens the timers.
const timerDivisor = 5

func shortened(d time.Duration) time.Duration {
	if isFullSize {
		return d
	}
	return d / timerDivisor
}

// shortSettings replace defaults that are too long or too large for the short run. The other timeouts must not be
// set, because an explicit value also applies to gRPC, so package timescale shortens their defaults.
var shortSettings = map[string]string{"EDGE_IDLE_TIMEOUT": "20s", "EDGE_MAX_BODY_BYTES": "9437184"}

// A stack is SlimFaas with the edges and functions that some scenarios need.
type stack struct {
	*cluster.Cluster
	*fixture
	edges []string       // the environment of each edge
	ports map[string]int // the first port of each function that has ports
}

// A fixture is what all stacks share.
type fixture struct {
	dir          string // has the application's records
	edge         string // the program
	scalerScript string // shell code that replaces the scaler, or empty
	tlsFile      string // has the certificate and its key
	tlsRoots     *x509.CertPool
	direct       map[server]route
}

func newFixture(t *testing.T) *fixture {
	fx := &fixture{dir: t.TempDir(), direct: map[server]route{}, tlsRoots: x509.NewCertPool()}
	fx.edge = fx.program(t, "edge")

	source := httptest.NewTLSServer(http.NotFoundHandler()) // only for its certificate, which covers *.example.com
	source.Close()
	fx.tlsRoots.AddCert(source.Certificate())
	key, err := x509.MarshalPKCS8PrivateKey(source.TLS.Certificates[0].PrivateKey)
	harness.Must(t, err)
	pair := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: source.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	fx.tlsFile = filepath.Join(fx.dir, "tls.pem")
	harness.Must(t, os.WriteFile(fx.tlsFile, pair, 0o600))

	for _, server := range servers {
		fx.direct[server] = fx.startApp(t, server)
	}
	return fx
}

// program returns the path of one of our programs, which has shortened timers in the short run.
func (fx *fixture) program(t *testing.T, name string) string {
	if isFullSize {
		return filepath.Join(cmp.Or(basePrograms, cluster.Bin()), name)
	}
	path := filepath.Join(fx.dir, name)
	flags := fmt.Sprint("-ldflags=-s -w -X github.com/slimfaas/slimfaas/shared/util/timescale.divisorText=", timerDivisor)
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", flags, "-o", path, "../../"+name)
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building the %s with shortened timers: %v\n%s", name, err, out)
	}
	return path
}

// startApp serves the application in this process until the test ends.
func (fx *fixture) startApp(t *testing.T, server server) route {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	harness.Must(t, err)
	t.Cleanup(func() { l.Close() })
	go (&app{server: server, recordDir: fx.dir}).serve(t.Context(), l)
	return route{address: l.Addr().String()}
}

// edgeEnvOf returns the environment of the edge that serves a scenario.
func (fx *fixture) edgeEnvOf(s scenario) string {
	env := s.edgeEnv
	if s.stop == forEdgeShutdown {
		env += fmt.Sprintf(" EDGE_DRAIN=%s SCENARIO='%s'", edgeDrain, s.fullName())
	}
	if s.entrance == byTCP {
		return env
	}
	if s.entrance == byTLS {
		env += fmt.Sprintf(" EDGE_TLS_CERT_FILE='%[1]s' EDGE_TLS_KEY_FILE='%[1]s'", fx.tlsFile)
	}
	if s.entrance == byTLS && s.engine == fastPath {
		return env // the event loop never serves TLS
	}
	return env + engineEnv[s.engine]
}

var engineEnv = map[engine]string{fastPath: " EDGE_EVENT_LOOP=false", netHTTP: " EDGE_FAST_LANE=false"}

// plainEdges are the environments of the first edges, which open the functions' ports.
var plainEdges = []string{"", engineEnv[fastPath], engineEnv[netHTTP]}

// A function has an HTTP port on each of the plainEdges, and then a TCP port on the first.
const (
	tcpPortOffset    = 3
	portsPerFunction = 4
)

// start starts a stack for the scenarios, and waits until each edge can reach the functions that are awake.
func (fx *fixture) start(t *testing.T, scenarios []scenario) *stack {
	st := &stack{fixture: fx, edges: slices.Clone(plainEdges), ports: map[string]int{}}
	functions := map[string]scenario{}
	for _, s := range scenarios {
		functions[s.function()] = s
		if env := fx.edgeEnvOf(s); !slices.Contains(st.edges, env) {
			st.edges = append(st.edges, env)
		}
	}
	for _, s := range scenarios {
		if s.entrance == byPort || s.entrance == byTCP {
			st.ports[s.function()] = 0
		}
	}
	firstPort := cluster.ReservePortRange(t, portsPerFunction*len(st.ports))
	for i, name := range slices.Sorted(maps.Keys(st.ports)) {
		st.ports[name] = firstPort + portsPerFunction*i
	}
	var manifest string
	for name, s := range functions {
		if s.stop == forGroup {
			s.annotations = append(slices.Clone(s.annotations), "SlimFaas/ExclusiveGroup: "+name)
			manifest += st.manifestOf(t, s.rival(), s)
		}
		manifest += st.manifestOf(t, name, s)
	}
	st.Cluster = cluster.Start(t, cluster.Options{
		Queues:    1,
		Edges:     len(st.edges),
		Ports:     2 * len(functions),
		NoRestart: true,
		Programs:  basePrograms,
		Functions: manifest,
		Env:       []string{"EDGE_PUBLIC_ADDRESS=127.0.0.1:0"},
		Prelude:   map[string]string{"edge": st.edgeScript(), "scaler": fx.scalerScript},
	})
	for name, s := range functions {
		if !s.needsBatch() {
			harness.WaitForReadyReplicas(st.Cluster, name, 1)
		}
	}
	st.awaitEdges(t, scenarios)
	return st
}

// manifestOf returns the entry of a function that serves the scenario.
func (st *stack) manifestOf(t *testing.T, name string, s scenario) string {
	self, err := filepath.Abs(os.Args[0])
	harness.Must(t, err)
	annotations := append([]string{"SlimFaas/Host: " + name + ".example.com"}, s.annotations...)
	if port, ok := st.ports[name]; ok {
		annotations = append(annotations,
			fmt.Sprintf(`SlimFaas/Listen: "%d,%d,%d,%d/tcp"`, port, port+1, port+2, port+tcpPortOffset))
	}
	if s.needsBatch() {
		annotations = append(annotations, `SlimFaas/TimeoutSecondBeforeSetReplicasMin: "5"`)
	} else {
		annotations = append(annotations, `SlimFaas/ReplicasMin: "1"`)
	}
	return fmt.Sprintf(`  %s:
    command: [%q]
    environment: {TRANSPARENCY_RECORDS: %q, TRANSPARENCY_SERVER: %s, TRANSPARENCY_GATE: %q}
    annotations:
      %s
`, name, self, st.dir, s.server, s.startGate(), strings.Join(annotations, "\n      "))
}

// edgeScript returns the shell code that starts each edge with its environment.
func (st *stack) edgeScript() string {
	var script strings.Builder
	if !isFullSize {
		for name, value := range shortSettings {
			fmt.Fprintf(&script, "export %s=%s\n", name, value)
		}
	}
	for i, env := range st.edges {
		if i < len(plainEdges) {
			var ports []string
			for _, first := range st.ports {
				ports = append(ports, strconv.Itoa(first+i))
				if i == 0 {
					ports = append(ports, strconv.Itoa(first+tcpPortOffset))
				}
			}
			env += " EDGE_LISTEN_PORTS=" + strings.Join(ports, ",")
		}
		fmt.Fprintf(&script, "[ \"$EDGE_NAME\" != edge-%d ] || export %s\n", i, env)
	}
	return script.String() + fmt.Sprintf(`exec '%s' "$@"`, st.edge)
}

// awaitEdges ends the warm-up of the functions that are awake, on each route that a scenario takes.
func (st *stack) awaitEdges(t *testing.T, scenarios []scenario) {
	done := map[[2]string]bool{}
	for _, s := range scenarios {
		via := st.route(s)
		key := [2]string{via.address, s.function()}
		if s.needsBatch() || done[key] {
			continue
		}
		done[key] = true
		st.Eventually(30*time.Second, "a response by "+s.fullName(), func() error {
			c := newClient(t.Context(), via)
			defer c.close()
			for range 10 {
				if seen := c.do(request{}); seen.outcome() != "200 complete" {
					return fmt.Errorf("%v", seen)
				}
			}
			return nil
		})
	}
}

func (st *stack) edgeIndex(s scenario) int { return slices.Index(st.edges, st.edgeEnvOf(s)) }

func (st *stack) route(s scenario) route {
	via := route{host: s.function() + ".example.com", http2: s.engine == http2}
	via.address = strings.TrimPrefix(st.URL(st.edgeIndex(s)), "http://")
	switch s.entrance {
	case byPath:
		via.host = "localhost"
		via.prefix = "/function/" + s.function()
	case byPort:
		via.host = "localhost"
		via.address = fmt.Sprint("127.0.0.1:", st.ports[s.function()]+st.edgeIndex(s))
	case byTCP:
		via.address = fmt.Sprint("127.0.0.1:", st.ports[s.function()]+tcpPortOffset)
	case byTLS:
		via.tls = &tls.Config{RootCAs: st.tlsRoots, ServerName: via.host}
	}
	return via
}
