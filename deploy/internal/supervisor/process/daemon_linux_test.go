package process

import (
	"fmt"
	"os/exec"
	"testing"
)

// Gradle's daemon runs a task in its own session, but with the environment of its client.
func TestStopEndsServerThatAnOutsideDaemonRuns(t *testing.T) {
	t.Parallel()
	for program, wantSpared := range map[string]bool{"$LISTEN": false, "$IDLE": true} {
		client := startCommand(t, "client", "sleep", "1000")
		script := fmt.Sprintf(`setsid sh -c 'x=$(%s=%s %s)' >log 2>&1 & exec sleep 1000`, envProcessMark, client.mark, program)
		daemon, task := startDetaching(t, script, Spec{})
		client.RecordDescendants(client.TreePIDs(true))
		client.SetDetectedPort(daemon.declaredPorts[0])
		client.Stop(nil)
		wantAlive(t, task, wantSpared)
	}
}

// PostgreSQL forks a backend with its own session for each client, and waits for them after SIGTERM.
func TestLastChanceReachesForkedWorkersWithoutOutput(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("python3 is not installed")
	}
	const server = `exec python3 >/dev/null 2>&1 -c 'import os, signal, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
if os.fork():
    os.wait()
else:
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.setsid()
    %s'`
	for name, c := range map[string]struct {
		child      string
		wantSpared bool
	}{
		"a backend": {`open("pid", "w").write(str(os.getpid())); time.sleep(1000)`, false},
		"a browser": {`os.execlp("sh", "sh", "idle.sh")`, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, child := startDetaching(t, fmt.Sprintf(server, c.child), Spec{GracePeriod: 2 * lastChance})
			p.Stop(nil)
			wantAlive(t, child, c.wantSpared)
		})
	}
}
