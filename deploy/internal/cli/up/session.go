package up

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/notice"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// minStableUptime is how long a restarted supervisor must have run for its next crash to lead to another
	// restart. An earlier crash ends the session with an error.
	minStableUptime = 30 * time.Second
	// shutdownTimeout is how long `up` waits for a shutdown, in addition to the grace periods, before it
	// exits and leaves the rest to the supervisor.
	shutdownTimeout = time.Minute
	// processPrefix precedes the name of a manifest's process in the supervisor's events and log files. Such
	// a process is a helper that runs beside the functions, such as a Procfile's worker.
	processPrefix = wire.LocalHelperPrefix
)

// session is one run of `slimfaas up` for a project, the directory of an application. It joins a stack, which means
// that the stack runs the project's functions, jobs and processes while the session is connected.
type session struct {
	app        *application
	location   stackLocation
	projectDir string
	formerDir  string   // the directory whose names --name adopts, if any
	upArgs     []string // see manifest.Parts
	environ    []string
	watchFiles bool
	port       int // the value of --port
	printer    *printer
	onReady    func() // called once the addresses are printed

	loadApplication func() (*application, error) // reads app again
	reloadRequests  chan chan<- wire.LocalJoined // each is the channel for its response
	showsNotice     atomic.Pointer[func(line string) bool]

	logFollower    *logFollower
	client         *agentapi.Client
	lockOwner      string           // identifies the supervisor that client talks to; see readLockOwner
	joinResult     wire.LocalJoined // the supervisor's reply, with the names assigned in the stack
	summaryPrinted bool
	printedNotes   []string
}

// run joins the stack and stays until ctx is done or the supervisor rejects the project. It restarts a
// supervisor that has crashed.
func (s *session) run(ctx context.Context) error {
	s.logFollower = newLogFollower(ctx, s.location.stateDir)
	defer s.logFollower.close()
	var lastCrashAt, unavailableSince time.Time
	for {
		var err error
		s.client, err = s.location.connectOrStart(ctx, s.environ)
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		s.lockOwner = s.location.readLockOwner()
		joinStartedAt := time.Now()
		err = s.join(ctx)
		var rejection *agentapi.JoinRejectedError
		switch {
		case ctx.Err() != nil:
			s.awaitShutdown()
			return nil
		case errors.Is(err, agentapi.ErrJoinUnsupported):
			return errForegroundStack
		case errors.Is(err, agentapi.ErrSupervisorUnavailable) &&
			(unavailableSince.IsZero() || joinStartedAt.Sub(unavailableSince) < supervisorStartTimeout):
			// The stack is stopping, because its last client has just left. Retry, which starts a new stack.
			if unavailableSince.IsZero() {
				unavailableSince = joinStartedAt
			}
			notify.Sleep(ctx, pollInterval)
		case errors.As(err, &rejection):
			return err
		case !lastCrashAt.IsZero() && time.Since(joinStartedAt) < minStableUptime:
			return fmt.Errorf("SlimFaas exited again, giving up: %s (log: %s)",
				s.location.exitReason(), filepath.Join(s.location.stateDir, supervisorLogName))
		default:
			lastCrashAt = time.Now()
			s.printer.printf("SlimFaas exited (%s); restarting it", s.location.exitReason())
		}
	}
}

// join adds the project to the stack, and returns when the connection to the supervisor ends.
func (s *session) join(ctx context.Context) error {
	// A manifest's parts are its functions, jobs and processes.
	parts := s.app.manifest.Parts()
	parts.UpArgs = s.upArgs
	encodedParts, err := json.Marshal(parts)
	if err != nil {
		return fmt.Errorf("encoding the application: %w", err)
	}
	request := wire.LocalJoin{
		Folder:       s.projectDir,
		FormerFolder: s.formerDir,
		Environ:      s.environ,
		Parts:        encodedParts,
		// ExactNames asks for the names that the user chose, even if another project has used them before.
		ExactNames:      s.app.namesAreExplicit,
		Port:            s.port,
		DefinitionFiles: s.app.definitionFiles,
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	return s.client.Join(ctx, request, func(reply wire.LocalJoined) {
		switch reply.Type {
		case wire.LocalJoinEventAccepted:
			s.joinResult = reply
			s.logFollower.rewind(reply.RemovedLogs)
		case wire.LocalJoinEventReady:
			s.joinResult.PortURLs, s.joinResult.Notes = reply.PortURLs, append(s.joinResult.Notes, reply.Notes...)
			s.joinResult.HostHolders = reply.HostHolders
			wg.Go(func() {
				// A supervisor that replaces a crashed one may have other settings, so this happens at every join.
				for _, note := range s.takeUnprintedNotes(slices.Concat(s.joinResult.Notes, s.findWarnings(ctx))) {
					s.printer.printf("%s", note)
				}
				s.followAndReload(ctx)
			})
		}
	})
}

// printSummary prints the command and URL of each function. It does so only once per session.
func (s *session) printSummary() {
	if s.summaryPrinted {
		return
	}
	s.summaryPrinted = true
	for _, f := range s.app.manifest.Functions {
		s.printer.printf("%s", strings.Join(s.describeFunction(f), "\n"))
	}
	for _, p := range s.app.manifest.Processes {
		if obstacle := describeObstacle(p.Refusal, p.EnvironmentFile); obstacle != "" {
			s.printer.printf("%s %s", p.Name, obstacle)
		} else {
			s.printer.printf("%s runs alongside: `%s`", p.Name, abbreviateCommand(manifest.FormatCommand(p.Command)))
		}
	}
	for _, line := range s.describeRenames("process", s.joinResult.Processes) {
		s.printer.printf("%s", line)
	}
	for _, hint := range s.watchHints() {
		s.printer.printf("%s", hint)
	}
	for _, line := range s.describeCollisions() {
		s.printer.printf("%s", line)
	}
	s.printer.printf("dashboard: %s", s.joinResult.Dashboard)
	s.sizeOutputPrefix()
	s.onReady()
}

// describeFunction returns the lines with a function's command and URLs.
func (s *session) describeFunction(f manifest.Function) (lines []string) {
	name := s.assignedName(f.Name)
	if name != f.Name {
		lines = append(lines, fmt.Sprintf("%s runs as %s: %s", f.Name, name, s.joinResult.Renamed[f.Name]))
	}
	origin := s.app.commandOrigins[f.Name]
	summary := fmt.Sprintf("%s starts with `%s` (%s)", name, abbreviateCommand(origin.command), origin.sourceFile)
	if f.DebugURL != "" {
		summary = name + " is at " + f.DebugURL
	} else if obstacle := describeObstacle(f.Refusal, f.EnvironmentFile); obstacle != "" {
		summary = name + " " + obstacle
	} else if f.Spec.ReplicasMin == 0 {
		summary += ", and sleeps " + describeIdleTimeout(f.Spec.TimeoutSecondBeforeSetReplicasMin)
	}
	urls := s.urlsOf(f)
	urls = withoutUnusableURLs(f, urls)
	if len(urls) > 0 {
		summary += ": " + urls[0]
	}
	lines = append(lines, summary)
	if len(urls) > 1 {
		lines = append(lines, "  also at "+strings.Join(urls[1:], " and "))
	}
	if hosts := s.hostURLsOf(f, urls); len(hosts) > 0 {
		lines = append(lines, "  by host name at "+strings.Join(hosts, " and "))
	}
	return lines
}

// describeObstacle says in short why a program cannot start, or returns "". A warning has given the details.
func describeObstacle(refusal, envFile string) string {
	switch {
	case refusal != "":
		return "cannot start until you correct its command"
	case manifest.UnreadableEnvFileWarning(envFile) != "":
		return "cannot start until its environmentFile can be read"
	}
	return ""
}

// sizeOutputPrefix makes room for the names of all functions and processes before the lines of their output.
func (s *session) sizeOutputPrefix() {
	names := slices.Collect(maps.Values(s.joinResult.Names))
	for _, p := range s.app.manifest.Processes {
		names = append(names, cmp.Or(s.joinResult.Processes[p.Name], p.Name))
	}
	s.printer.setPrefixWidthFor(names)
}

// assignedName returns the name under which a function runs. It differs from the name in the manifest if
// another project of the stack already has that name.
func (s *session) assignedName(name string) string {
	if assigned := s.joinResult.Names[name]; assigned != "" {
		return assigned
	}
	return name
}

// hostURL replaces the host of a URL, keeping its scheme and port.
func hostURL(url, host string) string {
	scheme, rest, _ := strings.Cut(url, "://")
	return scheme + "://" + host + rest[strings.LastIndexByte(rest, ':'):]
}

// streamOutput prints the applications' output, and when they sleep, wake and fail, until ctx is done. trackers
// outlive it, so that a reload repeats no message.
func (s *session) streamOutput(ctx context.Context, trackers map[string]*statusTracker) {
	s.showNotices()
	// The values of joinResult.Processes are the assigned names.
	for _, name := range s.joinResult.Processes {
		s.logFollower.follow(processPrefix+name, func(line string) { s.printer.printOutput(name, line) })
	}
	// A tracker turns the state changes of one function into messages.
	previous := maps.Clone(trackers)
	clear(trackers)
	for _, f := range s.app.manifest.Functions {
		name := s.assignedName(f.Name)
		trackers[name] = cmp.Or(previous[name], &statusTracker{})
	}
	for ctx.Err() == nil { // the supervisor disconnects a watcher that falls behind, so reconnect
		// The callback returns true to keep receiving events.
		_ = s.client.Watch(ctx, func(e wire.LocalEvent) bool {
			// Report replicas that have had a startup problem for too long. This runs periodically, because
			// the supervisor also sends ping events.
			for name, tracker := range trackers {
				for _, message := range tracker.takeOverdueMessages(time.Now()) {
					s.printer.printf("%s %s", name, message)
				}
			}
			if e.Workload == nil || trackers[e.Workload.Name] == nil {
				return true
			}
			for _, r := range e.Workload.Replicas {
				s.logFollower.follow(r.Name, func(line string) { s.printer.printOutput(e.Workload.Name, line) })
			}
			s.printWithheldURLs(e.Workload, trackers[e.Workload.Name])
			for _, message := range trackers[e.Workload.Name].update(e.Workload, time.Now()) {
				s.printer.printf("%s %s", e.Workload.Name, message)
			}
			return true
		})
		notify.Sleep(ctx, pollInterval)
	}
}

// showNotices prints the supervisor's notices (warnings for the user) about this project's functions,
// processes and jobs.
func (s *session) showNotices() {
	isOurs := map[notice.Owner]bool{}
	for _, name := range s.joinResult.Names {
		isOurs[notice.FunctionOwner(name)] = true
	}
	for _, name := range s.joinResult.Processes {
		isOurs[notice.ProcessOwner(name)] = true
	}
	for _, name := range s.joinResult.Jobs {
		isOurs[notice.JobOwner(name)] = true
	}
	// The log is followed only once, so a reload replaces the filter.
	app := s.app
	filter := func(line string) bool { return isOurs[notice.OwnerOf(line)] && !app.repeatsManifestWarning(line) }
	s.showsNotice.Store(&filter)
	s.logFollower.follow(notice.LogName, func(line string) {
		if shows := *s.showsNotice.Load(); shows(line) {
			s.printer.printf("%s", line)
		}
	})
}

// awaitShutdown waits until all processes of this project have exited. A second Ctrl-C ends the wait, and the
// supervisor finishes alone.
func (s *session) awaitShutdown() {
	secondSignal := make(chan os.Signal, 1)
	signal.Notify(secondSignal, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(secondSignal)
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout+s.app.maxShutdownDuration())
	defer cancel()
	go func() {
		select {
		case <-secondSignal:
			cancel()
		case <-ctx.Done():
		}
	}()
	if s.joinResult.Type == "" { // the supervisor never accepted the project, so nothing is running
		return
	}
	s.printer.printf("stopping; pending async calls are kept for the next `slimfaas up`")
	for ctx.Err() == nil && s.location.isLockedBy(s.lockOwner) {
		// A stack that stops closes its API before its queue has stopped.
		if status, err := s.client.Status(ctx); err == nil && !s.isStillRunning(status) {
			return
		}
		notify.Sleep(ctx, pollInterval)
	}
}

// isStillRunning reports whether the status lists this session. If the supervisor lists no sessions, the names of the
// project's functions and processes decide, although the next `slimfaas up` may have taken them.
func (s *session) isStillRunning(status wire.LocalStatus) bool {
	if len(status.Sessions) > 0 {
		return slices.Contains(status.Sessions, s.joinResult.Session)
	}
	for _, w := range status.Workloads {
		for _, f := range s.app.manifest.Functions {
			if w.Name == s.assignedName(f.Name) {
				return true
			}
		}
	}
	for _, p := range s.app.manifest.Processes {
		name := processPrefix + s.joinResult.Processes[p.Name]
		if slices.ContainsFunc(status.Components, func(c wire.LocalComponent) bool { return c.Name == name && c.Alive }) {
			return true
		}
	}
	return false
}
