package up

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/detect"
	"github.com/slimfaas/slimfaas/deploy/internal/filewatch"
	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// manifestPollInterval is how often the files that describe the application are checked for edits.
const manifestPollInterval = time.Second

// watchTarget is a function or a process (a long-running command) that `slimfaas up --watch` restarts.
type watchTarget struct {
	name           string // differs from the manifest's if another project already uses that name
	restartRequest wire.LocalRestart
	envFile        string
	// hasOwnWatcher is set for a command that is restarted only when an env file changes; see detect.NeedsNoRestart.
	hasOwnWatcher bool
}

// watchTargets returns the project's functions and processes, grouped by working directory.
func (s *session) watchTargets() map[string][]watchTarget {
	byDir := map[string][]watchTarget{}
	for _, f := range s.app.manifest.Functions {
		// A function with a DebugURL is started by the user, for example in a debugger, so it cannot be
		// restarted.
		if name := s.assignedName(f.Name); f.DebugURL == "" && !f.SkipsWatch {
			dir := manifest.Expand(f.Dir, 0, 0)
			byDir[dir] = append(byDir[dir], watchTarget{
				name:           name,
				restartRequest: wire.LocalRestart{Function: name},
				envFile:        f.EnvironmentFile,
				hasOwnWatcher:  detect.NeedsNoRestart(dir, formatCommand(f.Command)),
			})
		}
	}
	for _, p := range s.app.manifest.Processes {
		if p.SkipsWatch {
			continue
		}
		// joinResult is the reply with which the supervisor accepted this one. It maps the names in the manifest to the
		// assigned ones.
		name := s.joinResult.Processes[p.Name]
		byDir[p.Dir] = append(byDir[p.Dir], watchTarget{
			name:           name,
			restartRequest: wire.LocalRestart{Process: name},
			envFile:        p.EnvironmentFile,
			hasOwnWatcher:  detect.ProcessNeedsNoRestart(p.Dir, formatCommand(p.Command)),
		})
	}
	return byDir
}

// startWatchers runs a watcher for each directory in wg, and returns once each is active or has failed.
func (s *session) startWatchers(ctx context.Context, wg *sync.WaitGroup, since time.Time) {
	for dir, targets := range s.watchTargets() {
		starting, markStarted := context.WithCancel(ctx)
		o := filewatch.Options{
			Dir:     dir,
			Since:   since,
			OnReady: markStarted,
			// The PIDs and logs let the watcher ignore files that the application writes itself.
			ListPIDs:       func() []int { return s.listPIDs(ctx) },
			ListOutputLogs: s.logFollower.paths,
		}
		wg.Go(func() {
			defer markStarted()
			s.restartOnChange(ctx, o, targets)
		})
		<-starting.Done()
	}
}

// listPIDs returns the pids of the project's replicas and processes. It asks the supervisor, whose events may arrive
// later than those of the files.
func (s *session) listPIDs(ctx context.Context) (pids []int) {
	status, _ := s.client.Status(ctx) // without a supervisor, the session is about to end
	for _, w := range status.Workloads {
		isSameFunction := func(f manifest.Function) bool { return s.assignedName(f.Name) == w.Name }
		if slices.ContainsFunc(s.app.manifest.Functions, isSameFunction) {
			for _, r := range w.Replicas {
				pids = append(pids, r.PID)
			}
		}
	}
	for _, c := range status.Components {
		for _, name := range s.joinResult.Processes {
			if c.Name == processPrefix+name {
				pids = append(pids, c.PID)
			}
		}
	}
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == 0 })
}

// isAtRest reports whether t is a function that is scaled to zero, or a process that is done. One that waits to restart
// after a crash is neither.
func (s *session) isAtRest(ctx context.Context, t watchTarget) bool {
	status, _ := s.client.Status(ctx) // the restart will report the error
	isDone := slices.ContainsFunc(status.Components, func(c wire.LocalComponent) bool {
		return c.Name == processPrefix+t.restartRequest.Process && !c.Alive && c.Failure == ""
	})
	return isDone || slices.ContainsFunc(status.Workloads, func(w wire.LocalWorkload) bool {
		return w.Name == t.restartRequest.Function && w.DesiredReplicas == 0
	})
}

// isUnreadyFunction reports whether t is a function that has no ready replica.
func (s *session) isUnreadyFunction(ctx context.Context, t watchTarget) bool {
	status, _ := s.client.Status(ctx) // without a supervisor, the session is about to end
	isReady := func(r wire.LocalReplica) bool { return r.State == wire.LocalReady }
	return slices.ContainsFunc(status.Workloads, func(w wire.LocalWorkload) bool {
		return w.Name == t.restartRequest.Function && !slices.ContainsFunc(w.Replicas, isReady)
	})
}

// restartOnChange restarts the targets when the user changes a file in o.Dir, until ctx ends.
func (s *session) restartOnChange(ctx context.Context, o filewatch.Options, targets []watchTarget) {
	for _, t := range targets {
		if t.envFile != "" {
			o.ExtraFiles = append(o.ExtraFiles, t.envFile)
		}
	}
	err := filewatch.Watch(ctx, o, func(paths []string) {
		for _, t := range targets {
			if t.hasOwnWatcher && s.isUnreadyFunction(ctx, t) {
				t.hasOwnWatcher = false // its watcher may have crashed with it
			}
			path, affected := s.findRelevantChange(t, o.Dir, paths)
			if !affected || s.isAtRest(ctx, t) {
				continue // a sleeping function reads the changed files when it wakes
			}
			s.printer.printf("restarting %s: %s has changed", t.name, path)
			if err := s.requestRestart(ctx, t.restartRequest); err != nil && ctx.Err() == nil {
				s.printer.printf("%s could not be restarted: %v", t.name, err)
			}
		}
	})
	if err != nil && ctx.Err() == nil {
		s.printer.printf("--watch has stopped for %s: %v", o.Dir, err)
	}
}

// findRelevantChange returns the first of the changed paths, which are relative to dir, that calls for a
// restart of t. Files that define the application, such as the manifest, are read only when `slimfaas up` starts
// or reloads, so they do not count. An env file always does, because a program may read .env* by itself.
func (s *session) findRelevantChange(t watchTarget, dir string, paths []string) (path string, found bool) {
	for _, path := range paths {
		isSameFile := func(file string) bool {
			return statedir.CanonicalPath(file) == statedir.CanonicalPath(filepath.Join(statedir.CanonicalPath(dir), path))
		}
		isEnvFile := strings.HasPrefix(filepath.Base(path), ".env") || (t.envFile != "" && isSameFile(t.envFile))
		if isEnvFile || (!t.hasOwnWatcher && !slices.ContainsFunc(s.app.definitionFiles, isSameFile)) {
			return path, true
		}
	}
	return "", false
}

// requestRestart asks the supervisor to restart a function or a process.
func (s *session) requestRestart(ctx context.Context, request wire.LocalRestart) error {
	// Despite its name, PostScaleRequest also sends restart requests.
	_, result, err := s.client.PostScaleRequest(ctx, wire.LocalPathRestart, request)
	if err == nil && result.Error != "" {
		return errors.New(result.Error)
	}
	return err
}

// reportManifestEdits tells the user how to apply an edit of the files that describe the application, until ctx ends.
func (s *session) reportManifestEdits(ctx context.Context) {
	lastContents := map[string][]byte{}
	for isFirstPoll := true; isFirstPoll || notify.Sleep(ctx, manifestPollInterval); isFirstPoll = false {
		for _, path := range s.app.definitionFiles {
			var content []byte
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // reading a pipe could block
				content, _ = os.ReadFile(path) // an unreadable file counts as a missing one
			}
			if !isFirstPoll && !bytes.Equal(content, lastContents[path]) {
				s.printer.printf("%s has changed: to apply it, run `slimfaas up --reload`", filepath.Base(path))
			}
			lastContents[path] = content
		}
	}
}
