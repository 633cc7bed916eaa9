package dockeragent

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
)

func TestAgentExitsOnlyWhenNewEngineWillRestartIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		hasRestartPolicy, isSocketDeleted bool
		resolvers                         string // one letter a second; the old engine has "a", and a space is none
		wantExitAt                        int
	}{
		"the engine returns":              {true, true, "a   bbbb", 6},
		"it returns between two attempts": {true, true, "abbbb", 3},
		"it stays down":                   {true, true, "a       ", -1},
		"it takes long to shut down":      {true, true, "aaaaaaaa", -1},
		"it keeps crashing":               {true, true, "a bb cc d", -1},
		"the socket is the same file":     {true, false, "a bbbbbb", -1},
		"no restart policy":               {false, true, "a bbbbbb", -1},
	} {
		monitor := socketMonitor{log: slog.New(slog.DiscardHandler)}
		monitor.recordConnected("a", c.hasRestartPolicy)
		exitAt := -1
		for second, letter := range c.resolvers {
			resolverID := string(letter)
			if letter == ' ' {
				resolverID = ""
			}
			if monitor.recordFailure(time.Unix(int64(second), 0), c.isSocketDeleted, resolverID) {
				exitAt = second
				break
			}
		}
		if exitAt != c.wantExitAt {
			t.Errorf("%s: it exits at second %d, want %d", name, exitAt, c.wantExitAt)
		}
	}
}

func TestRestartPolicyMustHaveRetryLeft(t *testing.T) {
	t.Parallel()
	for policy, want := range map[container.RestartPolicy]bool{
		{}: false, {Name: "no"}: false, {Name: "always"}: true, {Name: "unless-stopped"}: true, {Name: "on-failure"}: true,
		{Name: "on-failure", MaximumRetryCount: 3}: true, {Name: "on-failure", MaximumRetryCount: 2}: false,
	} {
		c := &container.InspectResponse{RestartCount: 2, HostConfig: &container.HostConfig{RestartPolicy: policy}}
		if got := restartsAfterFailure(c); got != want {
			t.Errorf("%+v after two restarts: %v", policy, got)
		}
	}
}

func TestOnlyListeningSocketIsTheResolver(t *testing.T) {
	t.Parallel()
	const others = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n" +
		"  7: 0100007F:8F10 0B00007F:0035 01 00000000:00000000 00:00000000 00000000     0        0 4001 2 0 0\n"
	const resolver = "  9: 0B00007F:A3C1 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 4002 2 0 0\n"
	if got := findResolverID(others); got != "" {
		t.Errorf("a client counts as the resolver %q", got)
	}
	if got := findResolverID(others + resolver); got != "0B00007F:A3C1/4002" {
		t.Errorf("the resolver is %q", got)
	}
}

// A mounted directory shows the new socket by itself, and a restart would not help a remote engine.
func TestMissingOrClosedSocketIsNotDeleted(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "") //nolint:usetesting // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	listener := must[*net.UnixListener](t)(net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, "closed")}))
	listener.SetUnlinkOnClose(false)
	listener.Close()
	for _, host := range []string{"unix://" + dir + "/closed", "unix://" + dir + "/missing", "tcp://proxy:2375"} {
		if isDeletedSocket(host) {
			t.Errorf("%s counts as deleted", host)
		}
	}
}
