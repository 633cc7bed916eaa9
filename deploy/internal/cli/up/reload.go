package up

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const restartAdvice = "run `slimfaas down`, then run `slimfaas up` again"

// followAndReload shows the project's summary and output and serves reloads, until ctx is done.
func (s *session) followAndReload(ctx context.Context) {
	var unwatchedSince time.Time // zero at first, or else code that the project generates at startup would restart it
	trackers := map[string]*statusTracker{}
	for ctx.Err() == nil {
		followCtx, cancel := context.WithCancel(ctx)
		var following sync.WaitGroup
		if s.watchFiles {
			s.startWatchers(followCtx, &following, unwatchedSince)
		}
		s.printSummary()
		following.Go(func() { s.reportManifestEdits(followCtx) })
		following.Go(func() { s.streamOutput(followCtx, trackers) })
		var response chan<- wire.LocalJoined
		select {
		case <-ctx.Done():
		case response = <-s.reloadRequests:
		}
		unwatchedSince = time.Now()
		cancel()
		following.Wait() // they read what a reload replaces
		if response != nil {
			response <- s.reloadAndReport(ctx)
		}
	}
}

// reloadAndReport reloads, and prints the outcome in this terminal as well as returning it.
func (s *session) reloadAndReport(ctx context.Context) wire.LocalJoined {
	lines, err := s.reload(ctx)
	if err != nil {
		s.printer.printf("reload failed: %v", err)
		return wire.LocalJoined{Error: err.Error()}
	}
	s.printer.printf("%s", strings.Join(lines, "\n"))
	return wire.LocalJoined{Notes: lines}
}

// reload applies the current manifest, and returns the lines that describe the changes.
func (s *session) reload(ctx context.Context) (lines []string, err error) {
	app, err := s.loadEditedApplication()
	if err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	parts, err := json.Marshal(app.manifest.Parts())
	if err != nil {
		return nil, fmt.Errorf("encoding the application: %w", err)
	}
	result, err := s.client.Reload(ctx, wire.LocalReload{Session: s.joinResult.Session, Parts: parts})
	if err != nil {
		return nil, err
	}
	knownCollisions := s.describeCollisions()
	s.app = app
	s.joinResult.Jobs = result.Jobs
	s.joinResult.ProjectURL = result.ProjectURL
	s.logFollower.rewind(result.RemovedLogs)
	s.joinResult.Names = result.Names
	for name := range result.Renamed { // only the start has tried to take the name, and knows what prevented that
		result.Renamed[name] = cmp.Or(s.joinResult.Renamed[name], result.Renamed[name])
	}
	s.joinResult.Renamed = result.Renamed
	s.joinResult.PortURLs = result.PortURLs
	s.joinResult.HostHolders = result.HostHolders
	s.sizeOutputPrefix()
	for _, p := range slices.Concat(app.manifest.Warnings, app.manifest.Broken) {
		lines = append(lines, "warning: "+p.String())
	}
	lines = slices.Concat(lines, result.Notes, s.takeUnprintedNotes(s.findWarnings(ctx)))
	if len(result.Changes) == 0 {
		return slices.Concat(lines, []string{"no function has changed"}, s.watchHints()), nil
	}
	for _, name := range slices.Sorted(maps.Keys(result.Changes)) {
		lines = append(lines, result.Changes[name]+" "+name)
		if result.Changes[name] == "removed" { // another project may take the name
			s.logFollower.unfollowFunction(name)
		}
	}
	for _, f := range app.manifest.Functions {
		if result.Changes[s.assignedName(f.Name)] != "" {
			lines = append(lines, s.describeFunction(f)...)
		}
	}
	isKnown := func(line string) bool { return slices.Contains(knownCollisions, line) }
	return append(lines, slices.DeleteFunc(s.describeCollisions(), isKnown)...), nil
}

// loadEditedApplication reads the application again. It fails unless a reload can apply all of the edit.
func (s *session) loadEditedApplication() (*application, error) {
	if len(s.app.definitionFiles) == 0 {
		return nil, errors.New("the application was started with a command instead of a manifest: " + restartAdvice)
	}
	hasManifest := s.app.generatedManifest == nil
	for _, path := range s.app.definitionFiles {
		if info, err := os.Stat(path); hasManifest && (err != nil || !info.Mode().IsRegular()) {
			return nil, fmt.Errorf("%s is missing or not a regular file: restore it, or %s", path, restartAdvice)
		}
	}
	app, err := s.loadApplication()
	if err != nil {
		return nil, err
	}
	// At the start, an invalid annotation only disables its function. Here it would disable one that works.
	newErrors := slices.DeleteFunc(slices.Clone(app.manifest.Broken), func(p manifest.Problem) bool {
		return slices.ContainsFunc(s.app.manifest.Broken, func(old manifest.Problem) bool {
			return old.Key == p.Key && old.Text == p.Text
		})
	})
	if len(newErrors) > 0 {
		return nil, manifest.InvalidError(newErrors)
	}
	keys := app.manifest.ChangedKeys(s.app.manifest)
	keys = slices.DeleteFunc(keys, func(key string) bool { return strings.HasPrefix(key, "jobs.") })
	if len(keys) > 0 {
		return nil, fmt.Errorf("a reload applies only to functions and jobs. To apply the change of %s, %s",
			strings.Join(keys, ", "), restartAdvice)
	}
	return app, nil
}
