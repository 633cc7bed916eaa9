package agentapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// fakeJoins accepts every request to add a directory's apps to the running installation, except for the
// directory /busy. When a client disconnects, it sends that client's directory to disconnectedDirs.
type fakeJoins struct {
	disconnectedDirs chan string
	shutdown         chan struct{} // closed to simulate the supervisor's exit
}

func (j *fakeJoins) Join(ctx context.Context, request wire.LocalJoin, send func(wire.LocalJoined)) error {
	if request.Folder == "/busy" {
		return ErrAlreadyRunning
	}
	send(wire.LocalJoined{Type: wire.LocalJoinEventAccepted, Names: map[string]string{"shop": request.Folder}})
	select {
	case <-ctx.Done():
	case <-j.shutdown:
		return errors.New("the stack ends")
	}
	j.disconnectedDirs <- request.Folder
	return nil
}

// The test also checks that unknown JSON fields, which another release may send, are ignored.
func TestJoinLastsWhileConnectionIsOpen(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	listener, err := Listen(dir, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	joins := &fakeJoins{disconnectedDirs: make(chan string, 1), shutdown: make(chan struct{})}
	server := New(Options{Backend: unusedBackend{}, Joins: joins, Token: "key", Log: testkit.Log(t)})
	ctx, stop := context.WithCancel(t.Context())
	runErr := make(chan error, 1)
	go func() { runErr <- server.Run(ctx, listener) }()

	client := NewClient(dir, "key")
	joinCtx, disconnect := context.WithCancel(t.Context())
	err = client.Join(joinCtx, wire.LocalJoin{Folder: "/one"}, func(message wire.LocalJoined) {
		if message.Names["shop"] != "/one" {
			t.Errorf("Names in the message of Join() = %v, want shop for /one", message.Names)
		}
		disconnect()
	})
	if !errors.Is(err, context.Canceled) || <-joins.disconnectedDirs != "/one" {
		t.Errorf("after the client left: %v", err)
	}
	var refused *JoinRejectedError
	if err := client.Join(t.Context(), wire.LocalJoin{Folder: "/busy"}, nil); !errors.As(err, &refused) ||
		refused.Status != http.StatusConflict || refused.Reason != "is already running" {
		t.Errorf("rejected join: %v", err)
	}
	body, err := json.Marshal(map[string]any{"folder": "/busy", "of": "a later release"})
	if err != nil {
		t.Fatal(err)
	}
	resp, err := client.do(t.Context(), http.MethodPost, wire.LocalPathJoin, body)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusConflict {
		t.Errorf("with an unknown field: %s", resp.Status)
	}
	if err := client.Join(t.Context(), wire.LocalJoin{Folder: "/two"}, func(wire.LocalJoined) {
		close(joins.shutdown)
	}); err == nil || !strings.Contains(err.Error(), "the stack ends") {
		t.Errorf("join ended by the supervisor: %v", err)
	}
	stop()
	if err := <-runErr; err != nil {
		t.Error(err)
	}
	if err := client.Join(t.Context(), wire.LocalJoin{}, nil); !errors.Is(err, ErrSupervisorUnavailable) {
		t.Errorf("after the server stopped: %v", err)
	}
}

// unusedBackend is a Backend whose methods must not be called.
type unusedBackend struct{ Backend }
