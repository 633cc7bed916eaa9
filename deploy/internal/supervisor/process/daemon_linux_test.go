package process

import (
	"fmt"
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
