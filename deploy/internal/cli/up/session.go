package up

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/localapi"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// stableAfter is how long a restarted supervisor must run before another crash leads to a restart instead
	// of an error.
	stableAfter = 30 * time.Second
	// shutdownTimeout is how long `up` waits for a shutdown, in addition to the grace periods, before it
	// exits and leaves the rest to the supervisor.
	shutdownTimeout = time.Minute
	// processPrefix precedes the name of a manifest's process in the supervisor's events and log files.
	processPrefix = "process-"
)

// session is one run of `slimfaas up`.
type session struct {
	app        *application
	location   stackLocation
	projectDir string
	environ    []string
	watch      bool
	detached   bool // it runs in the background, for `up -d`
	out        *printer
	onReady    func() // called once the addresses are printed

	logs           *logFollower
	client         *localapi.Client
	joined         wire.LocalJoined // the supervisor's reply, with the names assigned in the stack
	summaryPrinted bool
}

// run joins the stack and stays until ctx is done or the supervisor rejects the project. It restarts a
// supervisor that has crashed.
func (s *session) run(ctx context.Context) error {
	parts, err := json.Marshal(s.app.manifest.Parts())
	if err != nil {
		return fmt.Errorf("encoding the application: %w", err)
	}
	request := wire.LocalJoin{Folder: s.projectDir, Environ: s.environ, Parts: parts, ExactNames: s.app.exactNames}
	s.logs = newLogFollower(ctx, s.location.stateDir)
	defer s.logs.close()
	var crashedAt, unavailableSince time.Time
	for {
		s.client, err = s.location.connectOrStart(ctx, s.environ)
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		began := time.Now()
		err := s.join(ctx, request)
		var refused *localapi.Refused
		switch {
		case ctx.Err() != nil:
			s.awaitShutdown()
			return nil
		case errors.Is(err, localapi.ErrJoinUnsupported):
			return errForegroundStack
		case errors.Is(err, localapi.ErrSupervisorUnavailable) &&
			(unavailableSince.IsZero() || began.Sub(unavailableSince) < supervisorStartTimeout):
			// The stack is stopping, because its last client has just left. Retry with a new one.
			if unavailableSince.IsZero() {
				unavailableSince = began
			}
			notify.Pause(ctx, pollInterval)
		case errors.As(err, &refused):
			return err
		case !crashedAt.IsZero() && time.Since(began) < stableAfter:
			return fmt.Errorf("SlimFaas has ended again, and this ends, too: %s (its log: %s)",
				s.location.exitReason(), filepath.Join(s.location.stateDir, supervisorLog))
		default:
			crashedAt = time.Now()
			s.out.printf("SlimFaas has ended (%s), and is started again", s.location.exitReason())
		}
	}
}

// join adds the project to the stack, and returns when the connection to the supervisor ends.
func (s *session) join(ctx context.Context, request wire.LocalJoin) error {
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	return s.client.Join(ctx, request, func(line wire.LocalJoined) {
		switch line.Type {
		case wire.LocalJoinedHere:
			s.joined = line
		case wire.LocalJoinedReady:
			s.printSummary()
			work.Go(func() { s.reportManifestEdits(ctx) })
			work.Go(func() { s.streamOutput(ctx) })
		}
	})
}

// printSummary prints the command and URL of each function. It does so only once per session.
func (s *session) printSummary() {
	if s.summaryPrinted {
		return
	}
	s.summaryPrinted = true
	for _, note := range s.joined.Notes {
		s.out.printf("%s", note)
	}
	var names []string
	for _, f := range s.app.manifest.Functions {
		name, origin := s.stackName(f.Name), s.app.origins[f.Name]
		names = append(names, name)
		if name != f.Name {
			s.out.printf("%s runs as %s: %s", f.Name, name, cmp.Or(s.joined.Renamed[f.Name], "another folder has that name"))
		}
		summary := fmt.Sprintf("%s starts with `%s` (%s)", name, abbreviate(origin.command), origin.evidence)
		if f.DebugURL != "" {
			summary = name + " is at " + f.DebugURL
		} else if f.Spec.ReplicasMin == 0 {
			summary += ", and sleeps " + describeIdleTimeout(f.Spec.TimeoutSecondBeforeSetReplicasMin)
		}
		address := s.joined.URL + "/function/" + name + "/"
		if host := manifest.LocalHost(name); host != "" && f.Spec.DefaultVisibility != function.Private {
			s.out.printf("%s: %s", summary, hostURL(s.joined.URL, host))
			s.out.printf("  where *.localhost is not known: %s", address)
		} else {
			s.out.printf("%s: %s", summary, address)
		}
	}
	for _, p := range s.app.manifest.Processes {
		names = append(names, s.stackName(p.Name))
		s.out.printf("%s runs beside it: `%s`", p.Name, abbreviate(formatCommand(p.Command)))
	}
	s.out.printf("dashboard: %s", cmp.Or(s.joined.Dashboard, s.joined.URL))
	if s.supervisorIsOlder() {
		s.out.printf("warning: this folder joined a stack of an earlier release, " +
			"which lets other web sites call your applications " +
			"and may cut their shutdown short. To replace it, stop every `slimfaas up`, then start them again")
	}
	s.out.setNames(names)
	s.onReady()
}

// supervisorIsOlder reports whether the stack was started by an earlier release.
func (s *session) supervisorIsOlder() bool { return s.joined.Dashboard == "" }

// stackName returns the name that the stack assigned to a function.
func (s *session) stackName(name string) string {
	if assigned := s.joined.Names[name]; assigned != "" {
		return assigned
	}
	return name
}

// hostURL replaces the host of a URL, keeping its scheme and port.
func hostURL(url, host string) string {
	scheme, rest, _ := strings.Cut(url, "://")
	return scheme + "://" + host + rest[strings.LastIndexByte(rest, ':'):]
}

// streamOutput prints the applications' output, and when they sleep, wake and fail, until ctx is done.
func (s *session) streamOutput(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	s.showNotices()
	processes := map[string]bool{}
	for _, name := range s.joined.Processes {
		processes[processPrefix+name] = true
		s.logs.add(processPrefix+name, func(line string) { s.out.printOutput(name, line) })
	}
	functions, table := map[string]*statusTracker{}, newProcessTable()
	for _, f := range s.app.manifest.Functions {
		functions[s.stackName(f.Name)] = &statusTracker{}
	}
	if s.watch {
		for dir, targets := range s.watchTargets() {
			work.Go(func() { s.restartOnChange(ctx, dir, targets, table) })
		}
	}
	for ctx.Err() == nil { // a watch that falls behind is dropped, so start another
		_ = s.client.Watch(ctx, func(e wire.LocalEvent) bool {
			for name, f := range functions { // the watch's pings make this run periodically
				for _, message := range f.overdueMessages(time.Now()) {
					s.out.printf("%s %s", name, message)
				}
			}
			if e.Component != nil && processes[e.Component.Name] {
				table.setProcess(e.Component)
			}
			if e.Workload == nil || functions[e.Workload.Name] == nil {
				return true
			}
			table.setFunction(e.Workload)
			for _, r := range e.Workload.Replicas {
				s.logs.add(r.Name, func(line string) { s.out.printOutput(e.Workload.Name, line) })
			}
			for _, message := range functions[e.Workload.Name].update(e.Workload, time.Now()) {
				s.out.printf("%s %s", e.Workload.Name, message)
			}
			return true
		})
		notify.Pause(ctx, pollInterval)
	}
}

// showNotices prints the supervisor's notices about this project's functions, processes and jobs.
func (s *session) showNotices() {
	ours := map[notice.Owner]bool{}
	for _, name := range s.joined.Names {
		ours[notice.Function(name)] = true
	}
	for _, name := range s.joined.Processes {
		ours[notice.Process(name)] = true
	}
	for _, name := range s.joined.Jobs {
		ours[notice.Job(name)] = true
	}
	s.logs.add(notice.LogName, func(line string) {
		if ours[notice.OwnerOf(line)] && !s.app.alreadyWarned(line) {
			s.out.printf("%s", line)
		}
	})
}

// awaitShutdown waits until all processes of this project have exited. A second Ctrl-C ends the wait, and the
// supervisor finishes alone.
func (s *session) awaitShutdown() {
	secondSignal := make(chan os.Signal, 1)
	signal.Notify(secondSignal, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(secondSignal)
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout+s.app.totalGrace())
	defer cancel()
	go func() {
		select {
		case <-secondSignal:
			cancel()
		case <-ctx.Done():
		}
	}()
	if s.joined.Type == "" { // it has not joined yet
		return
	}
	s.out.printf("ending; calls that wait are kept for the next `slimfaas up`")
	for ctx.Err() == nil {
		status, err := s.client.Status(ctx)
		if err != nil { // the whole stack is stopping, so wait for the supervisor's lock
			if release, err := lockFile(ctx, filepath.Join(s.location.stateDir, "local.lock")); err == nil {
				release()
			}
			return
		}
		if !s.isStillRunning(status) {
			return
		}
		notify.Pause(ctx, pollInterval)
	}
}

// isStillRunning reports whether the status lists any function or process of this project.
func (s *session) isStillRunning(status wire.LocalStatus) bool {
	for _, w := range status.Workloads {
		for _, f := range s.app.manifest.Functions {
			if w.Name == s.stackName(f.Name) {
				return true
			}
		}
	}
	for _, p := range s.app.manifest.Processes {
		name := processPrefix + s.joined.Processes[p.Name]
		if slices.ContainsFunc(status.Components, func(c wire.LocalComponent) bool { return c.Name == name && c.Alive }) {
			return true
		}
	}
	return false
}
