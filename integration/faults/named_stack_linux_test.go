package faults

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/child"
	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/testnet"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// edgePlace is the place of a namedStack's edge.
const edgePlace = 9

// namedStack is three queue nodes and an edge that find each other through DNS. Each has a loopback address of its
// own, called its place, and the default ports. The nodes share one certificate, and nothing restarts them.
type namedStack struct {
	t      *testing.T
	dns    *testnet.DNS
	number int // sets its names and addresses apart from those of other stacks
	dir    string
	places [3]int
	nodes  [3]*stackProcess
}

type stackProcess struct {
	*exec.Cmd
	exited chan struct{}
}

func startNamedStack(t *testing.T, dns *testnet.DNS, number int) *namedStack {
	s := &namedStack{
		t:      t,
		dns:    dns,
		number: number,
		dir:    t.TempDir(),
		places: [3]int{0, 1, 2},
	}
	harness.Must(t, s.command("scaler", nil, "certs", "init", "--dir", s.dir+"/secrets").Run())
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.logs())
		}
	})
	s.updateNames()
	for node, place := range s.places {
		s.startNode(node, place)
	}
	env := append(s.listenSettings("EDGE", edgePlace, "PUBLIC:5000 INTERNAL:5001 WEBSOCKET:5003 PEER:5004 ADMIN:9090"),
		"EDGE_NAME=edge-0", "EDGE_SECRETS_DIR="+s.dir+"/secrets/edge", "EDGE_DATA_VISIBILITY=Public",
		"EDGE_QUEUE_API="+s.listNodes("https://HOST:3263"), "EDGE_BUS_URLS="+s.listNodes("tls://HOST:4222"))
	s.start("edge-0", s.command("edge", env))
	return s
}

func (s *namedStack) ip(place int) string { return fmt.Sprintf("127.77.%d.%d", s.number, 10+place) }

func (s *namedStack) host(node int) string {
	return fmt.Sprintf("queue-%d.stack%d.test", node, s.number)
}

// listNodes repeats a pattern for each node, with its NAME and HOST.
func (s *namedStack) listNodes(pattern string) string {
	var items []string
	for node := range s.nodes {
		items = append(items, strings.NewReplacer("NAME", fmt.Sprint("queue-", node), "HOST", s.host(node)).Replace(pattern))
	}
	return strings.Join(items, ",")
}

// listenSettings returns a setting for each LISTENER:PORT in listeners.
func (s *namedStack) listenSettings(prefix string, place int, listeners string) (env []string) {
	for listener := range strings.FieldsSeq(listeners) {
		name, port, _ := strings.Cut(listener, ":")
		env = append(env, fmt.Sprintf("%s_%s_ADDRESS=%s:%s", prefix, name, s.ip(place), port))
	}
	return env
}

// updateNames makes each node's name resolve to its current address.
func (s *namedStack) updateNames() {
	for node, place := range s.places {
		s.dns.SetAddress(s.host(node)+".", s.ip(place))
	}
}

func (s *namedStack) command(program string, env []string, args ...string) *exec.Cmd {
	command := exec.CommandContext(s.t.Context(), filepath.Join(cluster.Bin(), program), args...)
	command.Env = env
	command.SysProcAttr = child.Attr(syscall.SIGKILL)
	return command
}

func (s *namedStack) start(name string, command *exec.Cmd) *stackProcess {
	log, err := os.OpenFile(filepath.Join(s.dir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	harness.Must(s.t, err)
	defer log.Close()
	command.Stderr = log
	harness.Must(s.t, command.Start())
	p := &stackProcess{Cmd: command, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		_ = command.Wait()
	}()
	s.t.Cleanup(func() { <-p.exited })
	return p
}

func (s *namedStack) queueSettings(place int) []string {
	return append(s.listenSettings("QUEUE", place, "RAFT:3262 API:3263 BUS:4222 ROUTES:6222 ADMIN:9090"),
		"QUEUE_MEMBERS="+s.listNodes("NAME=HOST"), "QUEUE_SECRETS_DIR="+s.dir+"/secrets/queue")
}

func (s *namedStack) startNode(node, place int) {
	name := fmt.Sprint("queue-", node)
	env := append(s.queueSettings(place), "QUEUE_NAME="+name, "QUEUE_DATA_DIR="+filepath.Join(s.dir, name))
	s.places[node] = place
	s.nodes[node] = s.start(name, s.command("queue", env))
	s.await(name+" runs", func() error {
		if s.metric(node, "slimfaas_bus_peers") < 0 {
			return harness.ErrConditionNotMet
		}
		return nil
	})
}

func (s *namedStack) stopNodes(nodes ...int) {
	s.checkNoNodeHasExited()
	for _, node := range nodes {
		harness.Must(s.t, s.nodes[node].Process.Signal(syscall.SIGTERM))
	}
	for _, node := range nodes {
		harness.Receive(s.t, s.nodes[node].exited)
		s.nodes[node] = nil
	}
}

func (s *namedStack) checkNoNodeHasExited() {
	s.t.Helper()
	for node, p := range s.nodes {
		if p == nil {
			continue
		}
		select {
		case <-p.exited:
			s.t.Fatalf("queue-%d ended with %v, want it to keep running", node, p.ProcessState)
		default:
		}
	}
}

// await waits until check succeeds, and fails the test at once if a node exits.
func (s *namedStack) await(description string, check func() error) {
	s.t.Helper()
	if err := cluster.Await(s.t.Context(), testkit.Deadline, func() error {
		s.checkNoNodeHasExited()
		return check()
	}); err != nil {
		s.t.Fatalf("%s did not hold within %v: %v", description, testkit.Deadline, err)
	}
}

func (s *namedStack) metric(node int, series string) float64 {
	return harness.MetricAt(s.ip(s.places[node])+":9090", series)
}

// checkWhole returns an error unless all nodes follow the leader, their buses are connected to each other, and the edge
// receives its deliveries.
func (s *namedStack) checkWhole() error {
	var edgeStreams float64
	for node := range s.nodes {
		if got := s.metric(node, "slimfaas_bus_peers"); got != 2 {
			return fmt.Errorf("bus peers of queue-%d = %v, want 2", node, got)
		}
		edgeStreams += s.metric(node, "slimfaas_queue_edge_streams")
	}
	if edgeStreams != 1 {
		return fmt.Errorf("delivery streams = %v, want 1", edgeStreams)
	}
	if out, err := s.command("queue", s.queueSettings(s.places[0]), "status").CombinedOutput(); err != nil {
		return fmt.Errorf("queue status: %w\n%s", err, out)
	}
	return nil
}

// requestValue writes or reads a value through the edge, and returns an error unless that gives 200.
func (s *namedStack) requestValue(method, key string) error {
	url := "http://" + s.ip(edgePlace) + ":5000/data/sets/" + key
	request, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader("value"))
	if err != nil {
		return err
	}
	response, err := cluster.Client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return harness.CheckStatus(response.StatusCode, http.StatusOK, body, err)
}

func (s *namedStack) logs() string {
	var all strings.Builder
	files, _ := filepath.Glob(filepath.Join(s.dir, "*.log"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		harness.Must(s.t, err)
		fmt.Fprintf(&all, "%s:\n%s\n", filepath.Base(file), text)
	}
	return all.String()
}
