// Package helpers runs the entries under "processes" in the manifests: the user's programs that run all the time.
package helpers

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/restarter"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// defaultGracePeriod is the time between the stop signal and SIGKILL, unless the manifest sets one.
const defaultGracePeriod = 5 * time.Second

// Helper is a running entry under "processes".
type Helper struct {
	*restarter.Restarter
	DeclaredName string // its name in its own manifest
	Port         int    // the port of its manifest entry; 0 if none
	hasAutoPort  bool   // Port is from the port range, and is released afterwards
}

// Options configure a Set.
type Options struct {
	Starter restarter.Starter
	Ports   *ports.Allocator
	Environ []string // inherited by a process whose project brings no environment
	URL     string   // SLIMFAAS_URL of a process whose project has no port
}

// Set holds the helpers of a stack. It is safe for concurrent use.
type Set struct {
	opts Options

	mu       sync.Mutex // guards the fields below
	stopping bool
	helpers  []*Helper
}

// NewSet returns an empty Set.
func NewSet(o Options) *Set { return &Set{opts: o} }

// ChoosePorts returns the port of each process, or 0 for one that has none.
func (s *Set) ChoosePorts(processes []manifest.Process) (chosen []int, err error) {
	chosen = make([]int, len(processes))
	for i, p := range processes {
		chosen[i] = p.Port
		if p.AutoPort {
			chosen[i], err = s.opts.Ports.Allocate()
			if err != nil {
				return nil, fmt.Errorf("choosing a port for process %s: %w", p.Name, err)
			}
		}
	}
	return chosen, nil
}

// Start starts processes on the ports from ChoosePorts, unless the stack is stopping. assignedNames maps the declared
// names to those that the processes have, if these may differ. projectURL returns their SLIMFAAS_URL, or "" for that of
// the stack.
func (s *Set) Start(
	processes []manifest.Process, chosenPorts []int, assignedNames map[string]string, projectURL func() string,
) (started []*Helper, err error) {
	declaredNames := map[string]string{}
	for declared, assigned := range assignedNames {
		declaredNames[assigned] = declared
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return nil, agentapi.ErrStopping
	}
	for i, p := range processes {
		started = append(started, &Helper{
			Restarter:    s.startProcess(p, chosenPorts[i], projectURL),
			DeclaredName: cmp.Or(declaredNames[p.Name], p.Name),
			Port:         chosenPorts[i],
			hasAutoPort:  p.AutoPort,
		})
	}
	s.helpers = append(s.helpers, started...)
	return started, nil
}

// TakeAll returns all helpers, which the caller must stop. No project can add one afterwards.
func (s *Set) TakeAll() []*Helper {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopping = true
	all := s.helpers
	s.helpers = nil
	return all
}

// Take returns the given helpers, which the caller must stop. It returns none after TakeAll, whose caller stops them.
func (s *Set) Take(wanted []*Helper) []*Helper {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return nil
	}
	s.helpers = slices.DeleteFunc(s.helpers, func(h *Helper) bool { return slices.Contains(wanted, h) })
	return wanted
}

// ReleasePorts frees the automatic ports of helpers that have stopped.
func (s *Set) ReleasePorts(stopped []*Helper) {
	for _, h := range stopped {
		if h.hasAutoPort {
			s.opts.Ports.Release(h.Port)
		}
	}
}

// PrefixedName returns the supervisor's name for an entry under "processes" in the manifest, a program
// that runs all the time. The prefix keeps its log and pid files apart from those of SlimFaas' own programs.
func PrefixedName(name string) string { return wire.LocalHelperPrefix + name }

// startProcess starts a long-running process of the manifest, and restarts it according to its restart
// policy. port is 0 if the process has none.
func (s *Set) startProcess(proc manifest.Process, port int, projectURL func() string) *restarter.Restarter {
	policy := proc.Restart
	if proc.Refusal != "" { // only an edit of the manifest can help
		policy = manifest.RestartNever
	}
	return s.opts.Starter.Start(restarter.Config{
		Name:      PrefixedName(proc.Name),
		BuildSpec: func() (process.Spec, error) { return s.processSpec(proc, port, cmp.Or(projectURL(), s.opts.URL)) },
		Policy:    policy,
		OnExit:    func(exit restarter.Exit) { s.reportExit(proc.Name, exit) },
		IsHelper:  true,
	})
}

// reportExit tells the user about the first few of a process's exits in quick succession, and about its last.
func (s *Set) reportExit(name string, exit restarter.Exit) {
	var text string
	switch {
	case !exit.WillRestart && exit.IsClean:
		text = "is done (%s), and is not started again"
	case !exit.WillRestart:
		text = "exited (%s)"
	case exit.Count < restarter.MaxReportedExits:
		text = "exited (%s); restarting it"
	case exit.Count == restarter.MaxReportedExits:
		text = "keeps exiting (%s); it is restarted every second without further notice"
	default:
		return
	}
	s.opts.Starter.ProcessManager.ReportToUser(notice.ProcessOwner(name), fmt.Sprintf(text, exit.Reason))
}

// processSpec describes the next start of a process, or says why there must be none. It reads the env file again.
func (s *Set) processSpec(proc manifest.Process, port int, url string) (process.Spec, error) {
	if proc.Refusal != "" {
		return process.Spec{}, errors.New(proc.Refusal)
	}
	// Several projects can add their processes to one running supervisor. proc.Inherits is then the
	// environment of the `slimfaas up` command that added this one. Otherwise it is nil.
	inherited := proc.Inherits
	if inherited == nil {
		inherited = s.opts.Environ
	}
	env := manifest.NewVariables(inherited)
	env["SLIMFAAS_URL"] = url
	if port > 0 {
		env["PORT"] = strconv.Itoa(port) // for ${PORT} in the env file
	}
	manifestEnv, warnings, err := proc.LoadEnvironment(process.EnvList(env))
	if err != nil {
		return process.Spec{}, err
	}
	s.opts.Starter.ProcessManager.ReportNewWarnings(notice.ProcessOwner(proc.Name), warnings)
	// Expand substitutes {port} and {replica}. A process has a single instance, so its replica index is 0.
	for name, value := range manifestEnv {
		if name != "PORT" || port == 0 {
			env[name] = manifest.Expand(value, port, 0)
		}
	}
	argv := make([]string, len(proc.Command))
	for i, word := range proc.Command {
		argv[i] = manifest.Expand(word, port, 0)
	}
	return process.Spec{
		Name:                 PrefixedName(proc.Name),
		Argv:                 argv,
		Dir:                  proc.Dir,
		Env:                  process.EnvList(env),
		Owner:                notice.ProcessOwner(proc.Name),
		GracePeriod:          cmp.Or(proc.ShutdownTimeout, defaultGracePeriod),
		OpenStdin:            true,
		OutputTailBytes:      process.ExplainedOutputBytes,
		Ports:                []int{port},
		ExpectedPort:         port,
		RestartsAfterSuccess: proc.Restart == manifest.RestartAlways,
	}, nil
}

// Restart restarts the named process. With evenIfExited, it also starts one whose policy forbids a restart.
func (s *Set) Restart(name string, evenIfExited bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.helpers, func(h *Helper) bool { return h.Name() == PrefixedName(name) })
	if i < 0 {
		return fmt.Errorf("restarting process %q: %w", name, agentapi.ErrUnknownFunction)
	}
	if evenIfExited {
		s.helpers[i].RequestStart()
	} else {
		s.helpers[i].RequestRestart()
	}
	return nil
}
