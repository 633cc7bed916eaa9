package up

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/statedir"
	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// requestReload implements `up --reload`. The running session reads the manifest itself, so that its flags and
// environment apply rather than those of this terminal.
func (o *options) requestReload(ctx context.Context, dir string, command []string, out io.Writer) error {
	if len(command) > 0 || o.saveManifest {
		return program.UsageErrorf("--reload reads the manifest again, and takes neither a command nor --save")
	}
	sessions, err := openRegistry(o.environ)
	if err != nil {
		return err
	}
	pid, err := o.findSession(sessions, NewScope(statedir.CanonicalPath(dir), o.environ).enclosingProject())
	if err != nil {
		return err
	}
	result, err := agentapi.NewClient(sessions.path(pid, socketDirExt), "").Reload(ctx, wire.LocalReload{})
	if result.Error != "" {
		return program.UsageErrorf("%s", result.Error)
	}
	if err != nil {
		return fmt.Errorf("the running `slimfaas up` (pid %d) did not confirm the reload: %w", pid, err)
	}
	for _, line := range result.Notes {
		fmt.Fprintln(out, line)
	}
	return nil
}

// findSession returns the pid of the one session of dir that was started with all the flags that o sets.
func (o *options) findSession(sessions sessionRegistry, dir string) (pid int, err error) {
	running, err := sessions.pruneAndList()
	if err != nil {
		return 0, err
	}
	for _, s := range running {
		s.file.Close()
	}
	running = slices.DeleteFunc(running, func(s runningSession) bool { return s.ProjectDir != dir && s.WorkingDir != dir })
	if len(running) == 0 {
		return 0, errors.New("nothing is running for this directory: start it with `slimfaas up`")
	}
	defaultArgs := new(options).backgroundArgs(nil)
	running = slices.DeleteFunc(running, func(s runningSession) bool {
		return slices.ContainsFunc(o.backgroundArgs(nil), func(arg string) bool {
			return !slices.Contains(defaultArgs, arg) && !slices.Contains(s.Args, arg)
		})
	})
	switch {
	case len(running) == 0:
		return 0, program.UsageErrorf("a reload keeps the flags of the running `slimfaas up`: to change them, %s",
			restartAdvice)
	case len(running) > 1:
		return 0, program.UsageErrorf("`slimfaas up` runs %d times in this directory: select one by repeating its "+
			"-f or --name", len(running))
	}
	return running[0].pid, nil
}

// listenForReloads passes the requests of `up --reload` from a socket in dir to s.reloadRequests, until stop is called.
func (s *session) listenForReloads(dir string) (stop func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	listener, err := agentapi.Listen(dir, 0o600)
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: http.HandlerFunc(s.handleReload), ReadHeaderTimeout: 5 * time.Second}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // it ends with ErrServerClosed
	return func() {
		_ = server.Close()
		serving.Wait()
	}, nil
}

func (s *session) handleReload(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // net/http detects a disconnect only after the body is read
	result := make(chan wire.LocalJoined, 1)
	select {
	case s.reloadRequests <- result:
		_ = json.NewEncoder(w).Encode(<-result) // the client may have left
	case <-r.Context().Done():
	}
}
