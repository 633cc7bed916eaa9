// Package manifest reads the local manifest (slimfaas.local.yaml). It merges several files from left to right, expands
// variables, and reports every mistake at once with its key and line.
package manifest

import (
	"fmt"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/job"
)

// Manifest is one local stack, complete and checked.
type Manifest struct {
	Name      string     `json:"Name"` // also the namespace
	Dir       string     `json:"Dir"`  // of the first file; relative paths start here
	Cluster   Cluster    `json:"Cluster"`
	Ports     Range      `json:"Ports"` // for functions and processes with `port: auto`
	State     State      `json:"State"`
	Says      Says       `json:"Says"`
	Functions []Function `json:"Functions"` // in the order of the files
	Jobs      []Job      `json:"Jobs"`
	Processes []Process  `json:"Processes"`

	// Warnings hurt nobody. Broken lists annotations that function.Parse refused, and what is wrong with jobs: those
	// functions and jobs have defaults, and are shown with their problems. These are no errors of the manifest.
	Warnings []Problem `json:"Warnings"`
	Broken   []Problem `json:"Broken"`
}

// Says is what the files say about the stack itself, and not about what runs in it.
type Says struct {
	Stack bool `json:"Stack"` // anything
	Nodes bool `json:"Nodes"` // how many queue nodes
	State bool `json:"State"` // where the state is
}

// Cluster says how many of our own processes run, and where.
type Cluster struct {
	Nodes          int    `json:"Nodes"` // queue nodes: 1, 3 or 5
	Edges          int    `json:"Edges"`
	Scalers        int    `json:"Scalers"`
	EntrypointPort int    `json:"EntrypointPort"` // edge n listens on EntrypointPort + n
	PagePort       int    `json:"PagePort"`       // and has the live page on PagePort + n; 0: ten above, or on the next free port
	RaftPortBase   int    `json:"RaftPortBase"`   // 0: chosen free; else queue node n uses RaftPortBase + n for Raft
	TLS            bool   `json:"TLS"`            // between our processes; off by default, for they listen on loopback
	LogLevel       string `json:"LogLevel"`       // ours: debug, info, warn, error. Empty: not said
}

// Range of ports, both ends included.
type Range struct {
	From int `json:"From"`
	To   int `json:"To"`
}

// Contains says whether port lies in the range.
func (r Range) Contains(port int) bool { return port >= r.From && port <= r.To }

// Len is the number of ports.
func (r Range) Len() int { return r.To - r.From + 1 }

// State says where the data lives and how long.
type State struct {
	Ephemeral bool   `json:"Ephemeral"`
	Directory string `json:"Directory"` // absolute
}

// Function is one function of the manifest. Command, environment and working directory may hold {port} and {replica}.
type Function struct {
	Name        string            `json:"Name"`
	Command     []string          `json:"Command"`
	Dir         string            `json:"Dir"`      // absolute
	DebugURL    string            `json:"DebugURL"` // http://host:port of a function somebody else runs; then there is no Command
	Annotations map[string]string `json:"Annotations"`
	Environment map[string]string `json:"Environment"`
	Health      function.Health   `json:"Health"`
	Guessed     bool              `json:"Guessed"` // nothing says when it is ready, so Health is the default
	Shutdown    Shutdown          `json:"Shutdown"`
	// EnvironmentFile is the absolute path of the env file, or empty. Environment holds that file's variables as they
	// were when the manifest was read, with EnvironmentOverrides on top. LoadEnvironment returns the current ones.
	EnvironmentFile string `json:"EnvironmentFile,omitempty"`
	// EnvironmentOverrides is `environment:` alone. It is set only together with EnvironmentFile.
	EnvironmentOverrides map[string]string `json:"EnvironmentOverrides,omitempty"`
	// Spec is what the annotations say, with defaults where they are broken.
	Spec function.Specification `json:"-"`
	// Inherits are the variables that its processes inherit, as lines NAME=value. Nil: those of the stack.
	Inherits []string `json:"-"`
}

// MaxReplicas is how many replicas the annotations ask for at most: Scale.ReplicaMax, else the larger of start and minimum.
func (f Function) MaxReplicas() int {
	if s := f.Spec.Scale; s != nil && s.ReplicaMax != nil {
		return max(*s.ReplicaMax, f.Spec.ReplicasMin)
	}
	return max(f.Spec.ReplicasAtStart, f.Spec.ReplicasMin, 1)
}

// Shutdown says how a replica is stopped: a POST of Path when there is one, then SIGTERM, and SIGKILL after Timeout.
type Shutdown struct {
	Path    string        `json:"Path"` // empty: no POST
	Timeout time.Duration `json:"Timeout"`
}

// Job is one job of the manifest: a command that runs to its end when it is asked for.
type Job struct {
	Name          string            `json:"Name"`
	Command       []string          `json:"Command"` // a request's arguments follow
	Dir           string            `json:"Dir"`     // absolute
	Environment   map[string]string `json:"Environment"`
	Configuration job.Configuration `json:"Configuration"` // complete
	Problems      []string          `json:"Problems"`      // what was wrong with it, and has its default now
	Inherits      []string          `json:"-"`             // as of a function

	EnvironmentFile      string            `json:"EnvironmentFile,omitempty"`      // see Function
	EnvironmentOverrides map[string]string `json:"EnvironmentOverrides,omitempty"` // see Function
	ShutdownTimeout      time.Duration     `json:"ShutdownTimeout,omitempty"`      // time between SIGTERM and SIGKILL; 0 if not set
}

// Process is a helper that runs beside the functions.
type Process struct {
	Name        string            `json:"Name"`
	Command     []string          `json:"Command"`
	Dir         string            `json:"Dir"`
	Environment map[string]string `json:"Environment"`
	Port        int               `json:"Port"`     // 0: none, or chosen when AutoPort
	AutoPort    bool              `json:"AutoPort"` // from the range of processPorts
	Restart     Restart           `json:"Restart"`
	Inherits    []string          `json:"-"` // as of a function

	EnvironmentFile      string            `json:"EnvironmentFile,omitempty"`      // see Function
	EnvironmentOverrides map[string]string `json:"EnvironmentOverrides,omitempty"` // see Function
	ShutdownTimeout      time.Duration     `json:"ShutdownTimeout,omitempty"`      // time between SIGTERM and SIGKILL; 0 if not set
}

// Restart says when a process that ended is started again.
type Restart string

// Values of Restart.
const (
	RestartAlways    Restart = "always"
	RestartOnFailure Restart = "onFailure"
	RestartNever     Restart = "never"
)

// Problem is one mistake and its place. Text never contains a value that came from a variable.
type Problem struct {
	File string `json:"File"`
	Line int    `json:"Line"` // 0: the whole file
	Key  string `json:"Key"`  // dotted; empty: the file itself
	Text string `json:"Text"`
}

// String is `file:line: key: text`.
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

// Invalid is the error of a manifest: all that is wrong with it.
type Invalid []Problem

func (e Invalid) Error() string {
	lines := make([]string, len(e))
	for i, p := range e {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}
