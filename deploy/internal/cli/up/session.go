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
	// calmAfter is how long a supervisor must have lived for its death to be the first one.
	calmAfter = 30 * time.Second
	// endsWithin is how long the end may take, beyond the grace periods, before `up` leaves it to the supervisor.
	endsWithin = time.Minute
	// processPrefix precedes the name of a manifest's process in the supervisor's events and log files.
	processPrefix = "process-"
)

// session is one `slimfaas up`, from its first word to its last.
type session struct {
	app      *application
	place    place
	folder   string
	environ  []string
	watch    bool
	detached bool // it runs in the background, for `up -d`
	out      *printer
	ready    func() // called once the addresses are printed

	logs   *logFollower
	client *localapi.Client
	here   wire.LocalJoined // how it is called in the stack
	told   bool             // where the functions are
}

// run brings the application, and stays until ctx ends or it is sent away. A supervisor that dies is started again.
func (s *session) run(ctx context.Context) error {
	parts, err := json.Marshal(s.app.manifest.Parts())
	if err != nil {
		return fmt.Errorf("encoding the application: %w", err)
	}
	brought := wire.LocalJoin{Folder: s.folder, Environ: s.environ, Parts: parts, ExactNames: s.app.exactNames}
	s.logs = newLogFollower(ctx, s.place.state)
	defer s.logs.close()
	var died, away time.Time
	for {
		if s.client, err = s.place.supervisor(ctx, s.environ); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		began := time.Now()
		err := s.join(ctx, brought)
		var refused *localapi.Refused
		switch {
		case ctx.Err() != nil:
			s.goodbye()
			return nil
		case errors.Is(err, localapi.ErrNoJoin):
			return errStale
		case errors.Is(err, localapi.ErrAway) && (away.IsZero() || began.Sub(away) < answersWithin): // the last other one has just gone
			if away.IsZero() {
				away = began
			}
			notify.Pause(ctx, askAgain)
		case errors.As(err, &refused):
			return err
		case !died.IsZero() && time.Since(began) < calmAfter:
			return fmt.Errorf("SlimFaas has ended again, and this ends, too: %s (its log: %s)", s.place.lastWord(), filepath.Join(s.place.state, logFile))
		default:
			died = time.Now()
			s.out.say("SlimFaas has ended (%s), and is started again", s.place.lastWord())
		}
	}
}

// join is one stay in a stack.
func (s *session) join(ctx context.Context, brought wire.LocalJoin) error {
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	return s.client.Join(ctx, brought, func(line wire.LocalJoined) {
		switch line.Type {
		case wire.LocalJoinedHere:
			s.here = line
		case wire.LocalJoinedReady:
			s.introduce()
			work.Go(func() { s.reportManifestEdits(ctx) })
			work.Go(func() { s.show(ctx) })
		}
	})
}

// introduce says where each function is, once.
func (s *session) introduce() {
	if s.told {
		return
	}
	s.told = true
	for _, note := range s.here.Notes {
		s.out.say("%s", note)
	}
	var names []string
	for _, f := range s.app.manifest.Functions {
		name, how := s.called(f.Name), s.app.found[f.Name]
		names = append(names, name)
		if name != f.Name {
			s.out.say("%s runs as %s: %s", f.Name, name, cmp.Or(s.here.Renamed[f.Name], "another folder has that name"))
		}
		starts := fmt.Sprintf("%s starts with `%s` (%s)", name, short(how.command), how.because)
		if f.DebugURL != "" {
			starts = name + " is at " + f.DebugURL
		} else if f.Spec.ReplicasMin == 0 {
			starts += ", and sleeps " + quiet(f.Spec.TimeoutSecondBeforeSetReplicasMin)
		}
		address := s.here.URL + "/function/" + name + "/"
		if host := manifest.LocalHost(name); host != "" && f.Spec.DefaultVisibility != function.Private {
			s.out.say("%s: %s", starts, hostURL(s.here.URL, host))
			s.out.say("  where *.localhost is not known: %s", address)
		} else {
			s.out.say("%s: %s", starts, address)
		}
	}
	for _, p := range s.app.manifest.Processes {
		names = append(names, s.called(p.Name))
		s.out.say("%s runs beside it: `%s`", p.Name, short(written(p.Command)))
	}
	s.out.say("dashboard: %s", cmp.Or(s.here.Dashboard, s.here.URL))
	if s.supervisorIsOlder() {
		s.out.say("warning: this folder joined a stack of an earlier release, which lets other web sites call your applications " +
			"and may cut their shutdown short. To replace it, stop every `slimfaas up`, then start them again")
	}
	s.out.names(names)
	s.ready()
}

// supervisorIsOlder reports whether the stack was started by an earlier release.
func (s *session) supervisorIsOlder() bool { return s.here.Dashboard == "" }

// called is a function's name in the stack.
func (s *session) called(name string) string {
	if here := s.here.Names[name]; here != "" {
		return here
	}
	return name
}

// hostURL puts a name in the place of an address.
func hostURL(url, host string) string {
	scheme, rest, _ := strings.Cut(url, "://")
	return scheme + "://" + host + rest[strings.LastIndexByte(rest, ':'):]
}

// show prints the applications' output, and when they sleep, wake and fail, until ctx ends.
func (s *session) show(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	s.showNotices()
	processes := map[string]bool{}
	for _, name := range s.here.Processes {
		processes[processPrefix+name] = true
		s.logs.add(processPrefix+name, func(line string) { s.out.printed(name, line) })
	}
	functions, table := map[string]*life{}, newProcessTable()
	for _, f := range s.app.manifest.Functions {
		functions[s.called(f.Name)] = &life{}
	}
	if s.watch {
		for dir, targets := range s.watchTargets() {
			work.Go(func() { s.restartOnChange(ctx, dir, targets, table) })
		}
	}
	for ctx.Err() == nil { // a watcher that falls behind begins anew
		_ = s.client.Watch(ctx, func(e wire.LocalEvent) bool {
			for name, f := range functions { // pings come, too
				for _, word := range f.late(time.Now()) {
					s.out.say("%s %s", name, word)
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
				s.logs.add(r.Name, func(line string) { s.out.printed(e.Workload.Name, line) })
			}
			for _, word := range functions[e.Workload.Name].see(e.Workload, time.Now()) {
				s.out.say("%s %s", e.Workload.Name, word)
			}
			return true
		})
		notify.Pause(ctx, askAgain)
	}
}

// showNotices prints the supervisor's notices about this folder's functions, processes and jobs.
func (s *session) showNotices() {
	ours := map[notice.Owner]bool{}
	for _, name := range s.here.Names {
		ours[notice.Function(name)] = true
	}
	for _, name := range s.here.Processes {
		ours[notice.Process(name)] = true
	}
	for _, name := range s.here.Jobs {
		ours[notice.Job(name)] = true
	}
	s.logs.add(notice.LogName, func(line string) {
		if ours[notice.OwnerOf(line)] && !s.app.warnedOf(line) {
			s.out.say("%s", line)
		}
	})
}

// goodbye waits until nothing of this folder runs any more. A second Ctrl-C leaves that to the supervisor.
func (s *session) goodbye() {
	again := make(chan os.Signal, 1)
	signal.Notify(again, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(again)
	ctx, cancel := context.WithTimeout(context.Background(), endsWithin+s.app.totalGrace())
	defer cancel()
	go func() {
		select {
		case <-again:
			cancel()
		case <-ctx.Done():
		}
	}()
	if s.here.Type == "" { // it has not joined yet
		return
	}
	s.out.say("ending; calls that wait are kept for the next `slimfaas up`")
	for ctx.Err() == nil {
		status, err := s.client.Status(ctx)
		if err != nil { // the whole stack ends
			if release, err := lock(ctx, filepath.Join(s.place.state, "local.lock")); err == nil {
				release()
			}
			return
		}
		if !s.isHere(status) {
			return
		}
		notify.Pause(ctx, askAgain)
	}
}

// isHere says whether anything of this folder still runs.
func (s *session) isHere(status wire.LocalStatus) bool {
	for _, w := range status.Workloads {
		for _, f := range s.app.manifest.Functions {
			if w.Name == s.called(f.Name) {
				return true
			}
		}
	}
	for _, p := range s.app.manifest.Processes {
		name := processPrefix + s.here.Processes[p.Name]
		if slices.ContainsFunc(status.Components, func(c wire.LocalComponent) bool { return c.Name == name && c.Alive }) {
			return true
		}
	}
	return false
}
