package supervisor

import (
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/localapi"
)

// What components may inherit besides their own prefix: nothing of the caller's shell but what a program needs to run.
var inherited = []string{
	"PATH", "HOME", "TMPDIR", "TZ", "LANG", "LOG_LEVEL", "LOG_FORMAT",
	"GOMAXPROCS", "GOMEMLIMIT", "GOGC", "GODEBUG", "GOTRACEBACK", "GORACE", "GOCOVERDIR", "SSL_CERT_FILE", "SSL_CERT_DIR",
}

// Times between SIGTERM and SIGKILL. An edge lets running calls end; a queue node hands its leadership over.
const (
	edgeGrace   = 10 * time.Second
	scalerGrace = 5 * time.Second
	queueGrace  = 10 * time.Second
	helperGrace = 5 * time.Second
)

func queueName(i int) string  { return fmt.Sprintf("queue-%d", i) }
func edgeName(i int) string   { return fmt.Sprintf("edge-%d", i) }
func scalerName(i int) string { return fmt.Sprintf("scaler-%d", i) }

// wants are all ports of a stack.
func wants(c manifest.Cluster) []ports.Request {
	var all []ports.Request
	for i := range c.Nodes {
		raft := 0
		if c.RaftPortBase > 0 {
			raft = c.RaftPortBase + i
		}
		all = append(all, ports.Request{Process: queueName(i), Use: "raft", Fixed: raft})
		for _, use := range []string{"api", "admin", "bus", "routes"} {
			all = append(all, ports.Request{Process: queueName(i), Use: use})
		}
	}
	for i := range c.Edges {
		all = append(all, ports.Request{Process: edgeName(i), Use: "public", Fixed: c.EntrypointPort + i})
		all = append(all, pagePort(c, i))
		for _, use := range []string{"websocket", "admin"} {
			all = append(all, ports.Request{Process: edgeName(i), Use: use})
		}
	}
	for i := range c.Scalers {
		for _, use := range []string{"api", "admin"} {
			all = append(all, ports.Request{Process: scalerName(i), Use: use})
		}
	}
	return all
}

// findPrograms finds the file of each of our programs in a folder. Without a folder this program is all of them.
func findPrograms(bin string) (map[string]string, error) {
	programs := map[string]string{}
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("finding my own program: %w", err)
	}
	for _, name := range []string{"queue", "scaler", "edge"} {
		programs[name] = self
		if bin == "" {
			continue
		}
		programs[name] = filepath.Join(bin, name)
		if _, err := os.Stat(programs[name]); err != nil {
			return nil, fmt.Errorf("finding the programs: %s is not beside bin/local in %s: run make build", name, bin)
		}
	}
	return programs, nil
}

// plan writes the environment of each component.
type plan struct {
	cluster  manifest.Cluster
	book     ports.Assignments
	state    state
	programs map[string]string // the file of each program
	caller   map[string]string // the environment bin/local was given

	dockerDir string // as in Options
	guests    bool   // as in Options: the stack belongs to `slimfaas up`
}

func (p plan) address(name, use string) string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(p.book[name][use]))
}

// open is where a listener listens that others than our own programs may ask: on loopback on a laptop, everywhere in a container.
func (p plan) open(name, use string) string {
	if p.dockerDir != "" {
		return ":" + strconv.Itoa(p.book[name][use])
	}
	return p.address(name, use)
}

// list joins an address of every queue node.
func (p plan) list(scheme, use string) string {
	all := make([]string, p.cluster.Nodes)
	for i := range all {
		all[i] = scheme + p.address(queueName(i), use)
	}
	return strings.Join(all, ",")
}

// secrets is the folder a process is given: everybody's, or with TLS one of its own, for each has its own certificate.
func (p plan) secrets(name string) string {
	if p.cluster.TLS {
		return p.state.path(filepath.Join("secrets", name))
	}
	return p.state.path("secrets")
}

func (p plan) scheme(plain, secure string) string {
	if p.cluster.TLS {
		return secure
	}
	return plain
}

// certify makes the folders of secrets.
func (p plan) certify() error {
	for _, component := range []struct {
		role string
		n    int
		name func(int) string
	}{{"queue", p.cluster.Nodes, queueName}, {"edge", p.cluster.Edges, edgeName}, {"scaler", p.cluster.Scalers, scalerName}} {
		for i := range component.n {
			if err := keys.Certify(p.state.path("secrets"), component.role, component.name(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p plan) members() string {
	all := make([]string, p.cluster.Nodes)
	for i := range all {
		b := p.book[queueName(i)]
		all[i] = fmt.Sprintf("%s=127.0.0.1:%d:%d:%d", queueName(i), b["raft"], b["api"], b["routes"])
	}
	return strings.Join(all, ",")
}

func (p plan) queue(i int) process.Spec {
	name := queueName(i)
	return p.spec(name, "queue", nil, map[string]string{
		"QUEUE_NAME": name, "QUEUE_DATA_DIR": p.state.path(name), "QUEUE_MEMBERS": p.members(),
		"QUEUE_RAFT_ADDRESS": p.address(name, "raft"), "QUEUE_API_ADDRESS": p.address(name, "api"),
		"QUEUE_BUS_ADDRESS": p.address(name, "bus"), "QUEUE_ROUTES_ADDRESS": p.address(name, "routes"),
		"QUEUE_ADMIN_ADDRESS": p.open(name, "admin"), "QUEUE_SECRETS_DIR": p.secrets(name),
	})
}

// public is where an edge listens for callers: on loopback unless the caller says where else, for functions run as
// the user, with the user's environment. The port is the manifest's.
func (p plan) public(edge int) string {
	host := "127.0.0.1"
	if asked, _, err := net.SplitHostPort(p.caller["EDGE_PUBLIC_ADDRESS"]); err == nil {
		host = asked
	}
	return net.JoinHostPort(host, strconv.Itoa(p.book[edgeName(edge)]["public"]))
}

func (p plan) edge(i int) process.Spec {
	name := edgeName(i)
	byDefault := map[string]string{
		"EDGE_INTERNAL_CIDRS": "127.0.0.0/8,::1/128", "EDGE_INTERNAL_ON_PUBLIC": "true", "EDGE_DRAIN": (edgeGrace - 2*time.Second).String(),
		"EDGE_PUBLISHED_PORTS": p.published(name), "EDGE_WORKERS_ON_PUBLIC": "true",
	}
	if p.dockerDir != "" {
		byDefault = map[string]string{"EDGE_DRAIN": containerDrain.String()}
	}
	byDefault["EDGE_PEER_ADDRESS"] = "none"
	if p.cluster.Edges > 1 {
		byDefault["EDGE_PEER_ADDRESS"] = "127.0.0.1:0" // other edges learn the port from the function table
	}
	certain := map[string]string{
		"EDGE_NAME": name, "EDGE_PUBLIC_ADDRESS": p.public(i),
		"EDGE_INTERNAL_ADDRESS": p.open(name, "internal"), "EDGE_ADMIN_ADDRESS": p.open(name, "admin"),
		"EDGE_WEBSOCKET_ADDRESS": p.open(name, "websocket"),
		"EDGE_QUEUE_API":         p.list(p.scheme("http://", "https://"), "api"), "EDGE_BUS_URLS": p.list(p.scheme("nats://", "tls://"), "bus"),
		"EDGE_SECRETS_DIR": p.secrets(name),
	}
	if p.guests { // not a default: the first folder must not be able to expose the functions of later ones
		certain["EDGE_STRICT_ORIGINS"] = "true"
	}
	return p.spec(name, "edge", byDefault, certain)
}

func (p plan) scaler(i int) process.Spec {
	name := scalerName(i)
	certain := map[string]string{"SCALER_ORCHESTRATOR": "process", "SCALER_PROCESS_SOCKET": localapi.SocketPath(p.state.dir)}
	if p.dockerDir != "" {
		certain = map[string]string{"SCALER_ORCHESTRATOR": "docker", "SCALER_DOCKER_DIR": p.dockerDir}
	}
	maps.Copy(certain, map[string]string{
		"SCALER_NAME": name, "SCALER_API_ADDRESS": p.address(name, "api"), "SCALER_API_ADVERTISE": p.address(name, "api"),
		"SCALER_ADMIN_ADDRESS": p.open(name, "admin"), "SCALER_QUEUE_API": p.list(p.scheme("http://", "https://"), "api"),
		"SCALER_BUS_URLS": p.list(p.scheme("nats://", "tls://"), "bus"), "SCALER_SECRETS_DIR": p.secrets(name),
	})
	return p.spec(name, "scaler", nil, certain)
}

// spec puts the environment of a component together: ours by default, the caller's of the same prefix, ours for certain.
func (p plan) spec(name, program string, byDefault, certain map[string]string) process.Spec {
	env := map[string]string{}
	if p.dockerDir == "" {
		env["LOG_FORMAT"] = "text"
	}
	if p.cluster.LogLevel != "" {
		env["LOG_LEVEL"] = p.cluster.LogLevel
	}
	maps.Copy(env, byDefault)
	prefix := strings.ToUpper(program) + "_"
	for k, v := range p.caller {
		if p.dockerDir != "" || strings.HasPrefix(k, prefix) || strings.HasPrefix(k, "OTEL_") || slices.Contains(inherited, k) {
			env[k] = v
		}
	}
	absolute(env)
	maps.Copy(env, certain)
	return process.Spec{Name: name, Path: p.programs[program], Argv: []string{program}, Dir: p.state.dir, Env: lines(env), TailBytes: longestLine}
}

func lines(env map[string]string) []string {
	out := make([]string, 0, len(env))
	for _, name := range slices.Sorted(maps.Keys(env)) {
		out = append(out, name+"="+env[name])
	}
	return out
}
