package supervisor

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// crashLoopExits is the number of exits in quick succession after which further ones are no longer reported.
const crashLoopExits = 3

func processName(name string) string { return "process-" + name }

// startProcess starts a long-running process of the manifest, and restarts it as its policy says.
func (s *stack) startProcess(m manifest.Process, port int) *restarter {
	k := s.newRestarter(processName(m.Name), m.Restart, func() process.Spec { return s.processSpec(m, port) })
	k.onExit = func(reason string, count int, again bool) {
		switch owner := notice.Process(m.Name); {
		case !again:
			s.host.Notify(owner, fmt.Sprintf("exited (%s)", reason))
		case count < crashLoopExits:
			s.host.Notify(owner, fmt.Sprintf("exited (%s); restarting it", reason))
		case count == crashLoopExits:
			s.host.Notify(owner, fmt.Sprintf("keeps exiting (%s); it is restarted every second without further notice", reason))
		}
	}
	k.running.Go(k.run)
	return k
}

// processSpec describes the next start of a process. It reads the env file again.
func (s *stack) processSpec(m manifest.Process, port int) process.Spec {
	inherited := m.Inherits
	if inherited == nil {
		inherited = s.opts.Environ
	}
	env := manifest.NewVariables(inherited)
	env["SLIMFAAS_URL"] = s.url
	if port > 0 {
		env["PORT"] = strconv.Itoa(port) // for ${PORT} in the env file
	}
	own, warnings := m.LoadEnvironment(envList(env))
	s.host.NotifyChanged(notice.Process(m.Name), warnings)
	for name, value := range own {
		if name != "PORT" || port == 0 {
			env[name] = manifest.Expand(value, port, 0)
		}
	}
	argv := make([]string, len(m.Command))
	for i, word := range m.Command {
		argv[i] = manifest.Expand(word, port, 0)
	}
	return process.Spec{
		Name: processName(m.Name), Argv: argv, Dir: m.Dir, Env: envList(env),
		Owner: notice.Process(m.Name), Grace: cmp.Or(m.ShutdownTimeout, processGrace), OpenStdin: true,
	}
}

// handleRestart serves wire.LocalPathRestart.
func (s *stack) handleRestart(request wire.LocalRestart) error {
	if request.Process == "" {
		return s.fleet.Restart(request.Function)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.processes, func(k *restarter) bool { return k.name == processName(request.Process) })
	if i < 0 {
		return fmt.Errorf("restarting process %q: %w", request.Process, localapi.ErrUnknown)
	}
	s.processes[i].restart.Send()
	return nil
}
