package replicas

import (
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// A spared tmux server passes the mark of the command that started it to everything that it runs later.
func TestOnlyALiveMarkRulesOutAForwarder(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	const listen = `import socket, sys, time; s = socket.create_server(("127.0.0.1", int(sys.argv[1]))); time.sleep(1000)`
	for variable, want := range map[string]bool{
		"SLIMFAAS_LOCAL_PROCESS=finished#1@1": true,
		"SLIMFAAS_LOCAL_STATE=/another/stack": false,
		"MARK_IS_LIVE=true":                   false,
	} {
		port := int(netip.MustParseAddrPort(testkit.FreeAddresses(t, 1)[0]).Port())
		start := func(argv ...string) *process.Process {
			spec := process.Spec{Name: argv[0] + strconv.Itoa(port), Argv: argv, Dir: testDir, Env: os.Environ()}
			p, err := processManager.Start(spec)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { p.Stop(nil) })
			return p
		}
		tracker, err := newListenerTracker()
		if err != nil {
			t.Fatal(err)
		}
		tracker.process = start("sleep", "1000")
		// The shell finds the real interpreter first, because a sweep would kill the helpers of a shim such as pyenv's.
		start("sh", "-c", `exec env "$0" "$(python3 -c 'import sys; print(sys.executable)')" -c "$@"`,
			variable, listen, strconv.Itoa(port))
		var others []sockowner.Socket
		testkit.Eventually(t, testkit.Deadline, "the port is open", func() bool {
			_, others, _ = tracker.scan(0, port, false)
			_, isOpen := sockowner.FindListenerOnPort(port, others)
			return isOpen
		})
		if _, got := tracker.selectForwarderSocket(port, others, time.Now().Add(forwarderSocketDelay)); got != want {
			t.Errorf("a listener with %s is a forwarder: %t, want %t", variable, got, want)
		}
	}
}
