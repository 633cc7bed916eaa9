// Package manifest reads the local manifest (slimfaas.local.yaml), which describes a stack (SlimFaas' own
// processes on one machine) and the functions, jobs and processes that run in it. It merges several files
// from left to right, expands variables, and reports all errors at once, each with its key and line.
//
// A Manifest is sent as JSON to the supervisor, the process that runs the stack. The supervisor may belong to
// another release, so the field names of Manifest and its parts cannot change.
package manifest

import (
	"fmt"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Manifest is the validated description of a local stack, with defaults filled in.
type Manifest struct {
	Name    string    `json:"Name"` // also the namespace of its functions
	Dir     string    `json:"Dir"`  // directory of the first file; the base of relative paths
	Cluster Cluster   `json:"Cluster"`
	Ports   PortRange `json:"Ports"` // the ports allocated to functions, and to processes with `port: auto`
	State   State     `json:"State"`
	// Says holds flags, not values: what the files "say" explicitly about the stack, rather than leave at the
	// defaults. For example, Says.State is true if they set state.directory.
	Says      ExplicitSettings `json:"Says"`
	Functions []Function       `json:"Functions"` // in the order of the files
	Jobs      []Job            `json:"Jobs"`
	Processes []Process        `json:"Processes"`

	// Warnings lists findings that do not affect how the stack runs.
	Warnings []Problem `json:"Warnings"`
	// Broken lists the errors of single programs, which do not keep the others from running. An invalid annotation
	// or job setting is replaced by its default. A refused command or an unreadable env file prevents a start.
	Broken []Problem `json:"Broken"`
}

// ExplicitSettings records which settings of the stack itself the files set explicitly.
type ExplicitSettings struct {
	Stack bool `json:"Stack"` // anything under the keys cluster, processPorts or state
	Nodes bool `json:"Nodes"` // cluster.nodes
	State bool `json:"State"` // state.directory
}

// Cluster holds the number and the ports of SlimFaas' own processes.
type Cluster struct {
	Nodes int `json:"Nodes"` // number of queue nodes: 1, 3 or 5
	Edges int `json:"Edges"` // number of edge processes
	// Scalers is the number of scaler processes. Their elected leader sets the replica counts.
	Scalers        int `json:"Scalers"`
	EntrypointPort int `json:"EntrypointPort"` // edge n listens on EntrypointPort + n
	// PagePort + n is the dashboard port of edge n. If PagePort is 0, the dashboard gets the first free port
	// at or above EntrypointPort + 10.
	PagePort int `json:"PagePort"`
	// RaftPortBase + n is the Raft port of queue node n. If it is 0, free ports are chosen.
	RaftPortBase int    `json:"RaftPortBase"`
	TLS          bool   `json:"TLS"`      // mutual TLS between edge, queue and scaler; off by default
	LogLevel     string `json:"LogLevel"` // debug, info, warn or error; empty if not set
}

// PortRange is an inclusive range of ports.
type PortRange struct {
	From int `json:"From"`
	To   int `json:"To"`
}

// Contains reports whether port lies in the range.
func (r PortRange) Contains(port int) bool { return port >= r.From && port <= r.To }

// Len returns the number of ports.
func (r PortRange) Len() int { return r.To - r.From + 1 }

// State configures where the stack keeps its data, and whether the data survives a restart.
type State struct {
	Ephemeral bool   `json:"Ephemeral"` // the data is deleted when the stack starts and when it stops
	Directory string `json:"Directory"` // absolute
}

// Function is an HTTP service that SlimFaas starts on demand and scales to zero. Its command, environment and
// working directory may contain the placeholders {port} and {replica}, which stand for the port and the index
// of each replica.
type Function struct {
	Name        string            `json:"Name"`
	Command     []string          `json:"Command"`
	Dir         string            `json:"Dir"`      // absolute; a path only after Expand
	DebugURL    string            `json:"DebugURL"` // http://host:port of an external process; replaces Command
	Annotations map[string]string `json:"Annotations"`
	Environment map[string]string `json:"Environment"`
	Health      function.Health   `json:"Health"`
	// HealthCommand, if set, must exit with status 0 for a replica to be ready, once its port is open. It is not part
	// of Health, which annotations can set, because an annotation must never make SlimFaas run a command.
	HealthCommand []string `json:"HealthCommand,omitempty"`
	// Guessed refers only to Health. It is true if no health check is configured, so that Health holds the
	// default, which guesses that the function serves /health.
	Guessed  bool     `json:"Guessed"`
	Shutdown Shutdown `json:"Shutdown"`
	// SkipsWatch is true if `slimfaas up --watch` must not restart the function.
	SkipsWatch bool `json:"SkipsWatch,omitempty"`
	// EnvironmentFile is the absolute path of the env file, or empty. Environment holds that file's variables as they
	// were when the manifest was read, with EnvironmentOverrides on top. LoadEnvironment returns the current ones.
	EnvironmentFile string `json:"EnvironmentFile,omitempty"`
	// EnvironmentOverrides is `environment:` alone. It is set only together with EnvironmentFile.
	EnvironmentOverrides map[string]string `json:"EnvironmentOverrides,omitempty"`
	// EnvironmentFileIsImplicit is set for the .env of a Procfile, over which the inherited variables take precedence.
	EnvironmentFileIsImplicit bool `json:"EnvironmentFileIsImplicit,omitempty"`
	// Refusal says why the function must not start, because a command would not run as it is written. It may be empty.
	Refusal string `json:"Refusal,omitempty"`
	// DisplayCommand is Command as it may be shown to operators, without secrets.
	DisplayCommand string `json:"DisplayCommand,omitempty"`
	// AddedHost is the name that WithHost has added to SlimFaas/Host, if any.
	AddedHost string `json:"-"`
	// Spec is parsed from the annotations, with defaults for invalid ones.
	Spec function.Specification `json:"-"`
	// Inherits holds the NAME=value lines that its processes inherit. If it is nil, they inherit the
	// supervisor's environment.
	Inherits []string `json:"-"`
	// ProjectURL replaces the stack's URL as SLIMFAAS_URL, if it is set.
	ProjectURL string `json:"-"`
}

// MaxReplicas returns the largest number of replicas that the annotations allow: Scale.ReplicaMax if it is
// set, but at least every minimum, including those of its schedule.
func (f Function) MaxReplicas() int {
	idle, active := f.Spec.HighestScheduledMinimums()
	replicas := max(f.Spec.ActiveReplicas(), idle, active)
	if s := f.Spec.Scale; s != nil && s.ReplicaMax != nil {
		return max(*s.ReplicaMax, replicas)
	}
	return replicas
}

// Shutdown configures how a replica is stopped: a POST to Path if it is set, then Signal, and SIGKILL after
// Timeout.
type Shutdown struct {
	Path    string        `json:"Path"` // empty: no POST
	Timeout time.Duration `json:"Timeout"`
	Signal  string        `json:"Signal,omitempty"` // a name such as SIGINT; empty: SIGTERM
}

// Job is a job of the manifest: a command that runs to completion on request.
type Job struct {
	Name          string            `json:"Name"`
	Command       []string          `json:"Command"` // the arguments of a request are appended
	Dir           string            `json:"Dir"`     // absolute
	Environment   map[string]string `json:"Environment"`
	Configuration job.Configuration `json:"Configuration"` // with defaults filled in
	Problems      []string          `json:"Problems"`      // invalid settings, replaced by defaults
	Inherits      []string          `json:"-"`             // the inherited environment; see Function
	ProjectURL    string            `json:"-"`             // see Function

	EnvironmentFile      string            `json:"EnvironmentFile,omitempty"`      // see Function
	EnvironmentOverrides map[string]string `json:"EnvironmentOverrides,omitempty"` // see Function
	ShutdownTimeout      time.Duration     `json:"ShutdownTimeout,omitempty"`      // from SIGTERM to SIGKILL; 0 if not set

	EnvironmentFileIsImplicit bool `json:"EnvironmentFileIsImplicit,omitempty"` // see Function

	// MaxArgs is the number of arguments that Command can take, or nil for any number. See CheckArgs.
	MaxArgs *int `json:"MaxArgs,omitempty"`
}

// Process is a long-running helper that runs beside the functions and never sleeps.
type Process struct {
	Name        string            `json:"Name"`
	Command     []string          `json:"Command"`
	Dir         string            `json:"Dir"`
	Environment map[string]string `json:"Environment"`
	Port        int               `json:"Port"`     // 0 if it has none, or if AutoPort is set
	AutoPort    bool              `json:"AutoPort"` // allocate a port from Manifest.Ports
	Restart     RestartPolicy     `json:"Restart"`
	SkipsWatch  bool              `json:"SkipsWatch,omitempty"` // see Function
	Inherits    []string          `json:"-"`                    // the inherited environment; see Function

	EnvironmentFile      string            `json:"EnvironmentFile,omitempty"`      // see Function
	EnvironmentOverrides map[string]string `json:"EnvironmentOverrides,omitempty"` // see Function
	ShutdownTimeout      time.Duration     `json:"ShutdownTimeout,omitempty"`      // from SIGTERM to SIGKILL; 0 if not set

	EnvironmentFileIsImplicit bool   `json:"EnvironmentFileIsImplicit,omitempty"` // see Function
	Refusal                   string `json:"Refusal,omitempty"`                   // see Function
}

// RestartPolicy determines when a process that exited is restarted.
type RestartPolicy string

// Values of RestartPolicy.
const (
	RestartAlways    RestartPolicy = "always"
	RestartOnFailure RestartPolicy = "onFailure"
	RestartNever     RestartPolicy = "never"
)

// Problem is an error or warning with its location. Text never contains a value that came from a variable.
type Problem struct {
	File string `json:"File"`
	Line int    `json:"Line"` // 0 for the whole file
	Key  string `json:"Key"`  // dotted path; empty for the whole file
	Text string `json:"Text"`
}

// String formats the problem as "file:line: key: text".
func (p Problem) String() string {
	var b strings.Builder
	if p.File != "" {
		b.WriteString(p.File)
		if p.Line > 0 {
			fmt.Fprintf(&b, ":%d", p.Line)
		}
		b.WriteString(": ")
	}
	if p.Key != "" {
		b.WriteString(p.Key + ": ")
	}
	b.WriteString(p.Text)
	return b.String()
}

// InvalidError lists all errors of a manifest.
type InvalidError []Problem

func (e InvalidError) Error() string {
	lines := make([]string, len(e))
	for i, p := range e {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}
