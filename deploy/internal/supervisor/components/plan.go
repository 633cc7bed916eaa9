package components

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
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/restarter"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/stackdir"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

// inheritedEnvNames are the variables that a component inherits besides those with its own prefix, such as
// EDGE_. The list has only what any program needs to run.
//
// A component is one of SlimFaas' own processes: an edge, a queue node or a scaler (which decides how many replicas
// run). Together they form a stack.
var inheritedEnvNames = []string{
	"PATH", "HOME", "TMPDIR", "TZ", "LANG",
	"GOMAXPROCS", "GOMEMLIMIT", "GOGC", "GODEBUG", "GOTRACEBACK", "GORACE", "GOCOVERDIR", "SSL_CERT_FILE", "SSL_CERT_DIR",
}

// Grace periods between SIGTERM and SIGKILL. An edge uses its time to finish running calls, and a queue node
// to hand over leadership.
const (
	defaultEdgeGracePeriod = 10 * time.Second
	scalerGracePeriod      = 5 * time.Second
	queueGracePeriod       = 10 * time.Second
)

func queueName(i int) string  { return fmt.Sprintf("queue-%d", i) }
func edgeName(i int) string   { return fmt.Sprintf("edge-%d", i) }
func scalerName(i int) string { return fmt.Sprintf("scaler-%d", i) }

// FindPrograms returns the executable of each component, found in binDir. If binDir is empty, the running
// executable serves as all of them.
func FindPrograms(binDir string) (map[string]string, error) {
	programs := map[string]string{}
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("finding own executable: %w", err)
	}
	for _, name := range []string{"queue", "scaler", "edge"} {
		programs[name] = self
		if binDir == "" {
			continue
		}
		programs[name] = filepath.Join(binDir, name)
		if _, err := os.Stat(programs[name]); err != nil {
			return nil, fmt.Errorf("finding the programs: %s is not next to bin/local in %s: run make build", name, binDir)
		}
	}
	return programs, nil
}

// launchPlan builds the process spec of each component, mainly its environment.
type launchPlan struct {
	cluster  manifest.Cluster
	ports    ports.Assignments
	stateDir stackdir.Dir
	programs map[string]string // executable by program name
	environ  map[string]string // the supervisor's own environment

	// dockerDriverDir is the socket directory of the process that talks to Docker for the scaler. It is set
	// only when the whole stack runs in one container, so it also serves as the test for that case.
	dockerDriverDir string
	acceptsClients  bool // `slimfaas up` commands may add projects to the running stack
}

// address returns the loopback host:port of a component's listener. purpose selects the listener, such as
// "api" or "admin".
func (p launchPlan) address(name, purpose string) string {
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(p.ports[name][purpose]))
}

// externalAddress returns the address for a listener that programs outside the stack may use: loopback on a
// developer's machine, and all addresses in a container.
func (p launchPlan) externalAddress(name, purpose string) string {
	if p.dockerDriverDir != "" {
		return ":" + strconv.Itoa(p.ports[name][purpose])
	}
	return p.address(name, purpose)
}

// queueAddresses returns the comma-separated addresses of all queue nodes for one purpose, such as "api" or
// "bus".
func (p launchPlan) queueAddresses(scheme, purpose string) string {
	all := make([]string, p.cluster.Nodes)
	for i := range all {
		all[i] = scheme + p.address(queueName(i), purpose)
	}
	return strings.Join(all, ",")
}

// secretsDir returns the secrets directory of a component. All components share one, except with TLS, where
// each has its own certificate.
func (p launchPlan) secretsDir(name string) string {
	if p.cluster.TLS {
		return p.stateDir.Path(filepath.Join("secrets", name))
	}
	return p.stateDir.Path("secrets")
}

func (p launchPlan) chooseScheme(withoutTLS, withTLS string) string {
	if p.cluster.TLS {
		return withTLS
	}
	return withoutTLS
}

// issueCertificates creates a secrets directory with a certificate for each component.
func (p launchPlan) issueCertificates() error {
	for _, component := range []struct {
		role  string
		count int
		name  func(int) string
	}{
		{"queue", p.cluster.Nodes, queueName}, {"edge", p.cluster.Edges, edgeName}, {"scaler", p.cluster.Scalers, scalerName},
	} {
		for i := range component.count {
			if err := keygen.ProvisionProcess(p.stateDir.Path("secrets"), component.role, component.name(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

// queueMembers returns the value of QUEUE_MEMBERS: name=host:raftPort:apiPort:routesPort for each queue node.
func (p launchPlan) queueMembers() string {
	all := make([]string, p.cluster.Nodes)
	for i := range all {
		nodePorts := p.ports[queueName(i)]
		all[i] = fmt.Sprintf("%s=127.0.0.1:%d:%d:%d", queueName(i), nodePorts["raft"], nodePorts["api"], nodePorts["routes"])
	}
	return strings.Join(all, ",")
}

func (p launchPlan) queueSpec(i int) process.Spec {
	name := queueName(i)
	return p.componentSpec(name, "queue", nil, map[string]string{
		"QUEUE_NAME": name, "QUEUE_DATA_DIR": p.stateDir.Path(name), "QUEUE_MEMBERS": p.queueMembers(),
		"QUEUE_RAFT_ADDRESS": p.address(name, "raft"), "QUEUE_API_ADDRESS": p.address(name, "api"),
		"QUEUE_BUS_ADDRESS": p.address(name, "bus"), "QUEUE_ROUTES_ADDRESS": p.address(name, "routes"),
		"QUEUE_ADMIN_ADDRESS": p.externalAddress(name, "admin"), "QUEUE_SECRETS_DIR": p.secretsDir(name),
	})
}

// publicAddress returns the address on which an edge accepts callers. It is on loopback unless
// EDGE_PUBLIC_ADDRESS names another host, because functions run as the user and with the user's environment.
// The port always comes from the manifest.
func (p launchPlan) publicAddress(edgeIndex int) string {
	host := "127.0.0.1"
	if configured, _, err := net.SplitHostPort(p.environ[publicAddressEnvVar]); err == nil {
		host = configured
	}
	return net.JoinHostPort(host, strconv.Itoa(p.ports[edgeName(edgeIndex)]["public"]))
}

func (p launchPlan) edgeSpec(i int) process.Spec {
	name := edgeName(i)
	defaults := map[string]string{
		// As in SlimFaas for .NET, the public port has all routes. They serve only the callers who are allowed them.
		"EDGE_INTERNAL_ON_PUBLIC": "true",
		"EDGE_WORKERS_ON_PUBLIC":  "true",
		// The time to finish requests at shutdown ends before SIGKILL is due.
		"EDGE_DRAIN":           (defaultEdgeGracePeriod - 2*time.Second).String(),
		"EDGE_PUBLISHED_PORTS": p.publishedPorts(name),
	}
	if p.dockerDriverDir != "" {
		defaults = map[string]string{"EDGE_DRAIN": containerDrainTimeout.String()}
		if p.environ["EDGE_DRAIN"] == "" {
			defaults["EDGE_DRAIN_SHARED"] = "true"
		}
	}
	if p.acceptsClients {
		defaults["EDGE_SHOW_OUTPUT"] = "true"
	}
	// At the peer address, other edges reach the workers connected to this one. A single edge needs none.
	defaults["EDGE_PEER_ADDRESS"] = "none"
	if p.cluster.Edges > 1 {
		defaults["EDGE_PEER_ADDRESS"] = "127.0.0.1:0" // other edges learn the port from the scaler
	}
	overrides := map[string]string{
		"EDGE_NAME": name, publicAddressEnvVar: p.publicAddress(i),
		"EDGE_INTERNAL_ADDRESS": p.externalAddress(name, "internal"), "EDGE_ADMIN_ADDRESS": p.externalAddress(name, "admin"),
		"EDGE_WEBSOCKET_ADDRESS": p.externalAddress(name, "websocket"),
		"EDGE_QUEUE_API":         p.queueAddresses(p.chooseScheme("http://", "https://"), "api"),
		"EDGE_BUS_URLS":          p.queueAddresses(p.chooseScheme("nats://", "tls://"), "bus"),
		"EDGE_SECRETS_DIR":       p.secretsDir(name),
	}
	if p.dockerDriverDir == "" {
		overrides["EDGE_STACK_PORT"] = strconv.Itoa(p.ports[name]["stack"])
		overrides["EDGE_STACK_DIR"] = p.stateDir.Root
	}
	// The components inherit the environment of the first `slimfaas up`. Override this setting, so that one
	// project cannot expose the functions of later projects to other web origins.
	if p.acceptsClients {
		overrides["EDGE_STRICT_ORIGINS"] = "true"
		overrides["EDGE_LISTEN_PORTS"] = p.listenPorts().String()
	}
	if p.acceptsClients && i == 0 {
		overrides["EDGE_PROJECTS_FILE"] = p.stateDir.Path(statedir.ProjectsFile)
	}
	return p.componentSpec(name, "edge", defaults, overrides)
}

func (p launchPlan) scalerSpec(i int) process.Spec {
	name := scalerName(i)
	overrides := map[string]string{
		// The scaler has replicas started as local processes, by calling the supervisor on its socket.
		"SCALER_ORCHESTRATOR": "process", "SCALER_PROCESS_SOCKET": agentapi.SocketPath(p.stateDir.Root),
	}
	if p.dockerDriverDir != "" {
		overrides = map[string]string{"SCALER_ORCHESTRATOR": "docker", "SCALER_DOCKER_DIR": p.dockerDriverDir}
	}
	maps.Copy(overrides, map[string]string{
		"SCALER_NAME": name, "SCALER_API_ADDRESS": p.address(name, "api"), "SCALER_API_ADVERTISE": p.address(name, "api"),
		"SCALER_ADMIN_ADDRESS": p.externalAddress(name, "admin"),
		"SCALER_QUEUE_API":     p.queueAddresses(p.chooseScheme("http://", "https://"), "api"),
		"SCALER_BUS_URLS":      p.queueAddresses(p.chooseScheme("nats://", "tls://"), "bus"),
		"SCALER_SECRETS_DIR":   p.secretsDir(name),
	})
	return p.componentSpec(name, "scaler", nil, overrides)
}

// firstScalerEnv tells the only scaler of a stack that no leader came before it. Containers outlive the stack, so on
// Docker the scaler takes over from an earlier one.
func (p launchPlan) firstScalerEnv() []string {
	if p.cluster.Scalers > 1 || p.dockerDriverDir != "" {
		return nil
	}
	return []string{"SCALER_NEW_STACK_EDGES=" + strconv.Itoa(p.cluster.Edges)}
}

// componentSpec builds the spec of a component. In increasing precedence, its environment consists of
// defaults, the inherited variables, and overrides.
func (p launchPlan) componentSpec(name, program string, defaults, overrides map[string]string) process.Spec {
	env := map[string]string{}
	if p.dockerDriverDir == "" {
		env["LOG_FORMAT"] = "text"
		env[settings.SharedEnvironmentVariable] = "true" // each gets the .NET names of the others' settings too
	}
	if p.cluster.LogLevel != "" {
		env["LOG_LEVEL"] = p.cluster.LogLevel
	}
	maps.Copy(env, defaults)
	prefix := strings.ToUpper(program) + "_"
	for k, v := range p.environ {
		if p.dockerDriverDir != "" || strings.HasPrefix(k, prefix) || strings.HasPrefix(k, "OTEL_") ||
			slices.Contains(inheritedEnvNames, k) || isValidLogSetting(k, v) || p.isDotnetSetting(k) {
			env[k] = v
		}
	}
	makeFileVarsAbsolute(env)
	maps.Copy(env, overrides)
	return process.Spec{
		Name: name,
		Path: p.programs[program],
		Argv: []string{program},
		Dir:  p.stateDir.Root,
		Env:  process.EnvList(env),
		// Keep enough output to quote the last line if the process fails.
		OutputTailBytes: restarter.MaxErrorLineBytes,
	}
}

// isDotnetSetting reports whether a variable names a setting as SlimFaas for .NET does, which ignores case.
func (p launchPlan) isDotnetSetting(name string) bool {
	section, _, hasSection := strings.Cut(strings.ReplaceAll(name, "__", ":"), ":")
	switch strings.ToLower(section) {
	case "slimfaas", "data":
		return hasSection
	case "kestrel", "logging": // the shell of `slimfaas up` is that of an application, which may be ASP.NET too
		return hasSection && !p.acceptsClients
	}
	return false
}

// isValidLogSetting reports whether a variable is LOG_LEVEL or LOG_FORMAT with a value that the components accept.
// Applications use the same names, with values of their own.
func isValidLogSetting(name, value string) bool {
	switch name {
	case "LOG_LEVEL":
		return new(settings.Level).UnmarshalText([]byte(value)) == nil
	case "LOG_FORMAT":
		return (&settings.Log{Format: value}).Validate() == nil
	}
	return false
}
