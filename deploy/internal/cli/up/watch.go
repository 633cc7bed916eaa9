package up

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/filewatch"
	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/shared/cli"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// manifestPollInterval is how often the files that describe the application are checked for edits.
const manifestPollInterval = time.Second

// watchTarget is a function or process that --watch restarts.
type watchTarget struct {
	name    string // as in the stack
	request wire.LocalRestart
	envFile string
	// watchesItself is set for commands such as `esbuild --watch`. Restarting one would make it rewrite its output,
	// which would cause the next restart. It is restarted only for its env file.
	watchesItself bool
}

// watchCommand matches `--watch`, `tsc -w`, `cargo watch`, `rails tailwindcss:watch` and `yarn watch:css`.
var watchCommand = regexp.MustCompile(
	`(?:^|\s)(?:--watch(?:[=-]\S*)?|(?:\S+:)?watch(?::\S+)?|\S*(?:tsc|sass|rollup|tailwindcss|webpack)\s(?:.*\s)?-w)(?:\s|$)`)

// watchTargets returns the targets by working directory.
func (s *session) watchTargets() map[string][]watchTarget {
	byDir := map[string][]watchTarget{}
	for _, f := range s.app.manifest.Functions {
		if name := s.stackName(f.Name); f.DebugURL == "" {
			target := watchTarget{name: name, request: wire.LocalRestart{Function: name}, envFile: f.EnvironmentFile}
			byDir[f.Dir] = append(byDir[f.Dir], target)
		}
	}
	for _, p := range s.app.manifest.Processes {
		name := s.joined.Processes[p.Name]
		byDir[p.Dir] = append(byDir[p.Dir], watchTarget{
			name: name, request: wire.LocalRestart{Process: name}, envFile: p.EnvironmentFile,
			watchesItself: watchCommand.MatchString(formatCommand(p.Command)),
		})
	}
	return byDir
}

// restartOnChange restarts the targets when the user changes a file in dir, until ctx ends.
func (s *session) restartOnChange(ctx context.Context, dir string, targets []watchTarget, state *processTable) {
	o := filewatch.Options{Dir: dir, Processes: state.pids, Output: s.logs.paths}
	for _, t := range targets {
		if t.envFile != "" {
			o.Files = append(o.Files, t.envFile)
		}
	}
	err := filewatch.Watch(ctx, o, func(paths []string) {
		for _, t := range targets {
			path, affected := s.affectingChange(t, dir, paths)
			if !affected || !state.shouldBeRunning(t.request) {
				continue // a sleeping function wakes with the files as they are then
			}
			s.out.printf("%s starts again: %s has changed", t.name, path)
			if err := s.requestRestart(ctx, t.request); err != nil && ctx.Err() == nil {
				s.out.printf("%s could not be restarted: %v", t.name, err)
			}
		}
	})
	if err != nil && ctx.Err() == nil {
		s.out.printf("--watch has stopped for %s: %v", dir, err)
	}
}

// affectingChange returns the first of the changed paths below dir that calls for a restart of t.
func (s *session) affectingChange(t watchTarget, dir string, paths []string) (path string, found bool) {
	for _, path := range paths {
		isSameFile := func(file string) bool {
			return statedir.Canonical(file) == statedir.Canonical(filepath.Join(statedir.Canonical(dir), path))
		}
		if t.envFile != "" && isSameFile(t.envFile) || !t.watchesItself && !slices.ContainsFunc(s.app.sources, isSameFile) {
			return path, true
		}
	}
	return "", false
}

// requestRestart asks the supervisor to restart a function or a process.
func (s *session) requestRestart(ctx context.Context, request wire.LocalRestart) error {
	if s.supervisorIsOlder() {
		return s.restartThroughEdge(ctx, request)
	}
	_, result, err := s.client.Change(ctx, wire.LocalPathRestart, request)
	if err == nil && result.Error != "" {
		return errors.New(result.Error)
	}
	return err
}

// restartThroughEdge restarts a function under a supervisor that lacks wire.LocalPathRestart.
func (s *session) restartThroughEdge(ctx context.Context, request wire.LocalRestart) error {
	if request.Function == "" {
		return errors.New("the running stack is from an earlier release")
	}
	_, key := cli.EdgeFromEnv(s.environ)
	edge, err := cli.NewEdge(s.joined.URL, key, nil)
	if err != nil {
		return err
	}
	defer edge.Close()
	return edge.DoJSON(ctx, http.MethodPost, "/restart/"+url.PathEscape(request.Function), nil, nil)
}

// reportManifestEdits tells the user how to apply an edit of the files that describe the application, until ctx ends.
func (s *session) reportManifestEdits(ctx context.Context) {
	remedy := "press Ctrl-C and run `slimfaas up` again"
	if s.detached {
		remedy = "run `slimfaas down`, then `slimfaas up -d`"
	}
	contents := map[string][]byte{}
	for first := true; first || notify.Pause(ctx, manifestPollInterval); first = false {
		for _, path := range s.app.sources {
			var content []byte
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // reading a pipe could block
				content, _ = os.ReadFile(path) // an unreadable file counts as a missing one
			}
			if !first && !bytes.Equal(content, contents[path]) {
				s.out.printf("%s has changed, and is read only at the start: to apply it, %s", filepath.Base(path), remedy)
			}
			contents[path] = content
		}
	}
}
