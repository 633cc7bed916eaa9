//go:build compose

package allinone

import (
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
)

// awaitAsyncCall makes an async call and waits until it has succeeded. Only an edge that has a session with the queue
// delivers one, and a sync call does not show that.
const awaitAsyncCall = `
	id=$(curl --fail -sS -o /dev/null -D - http://127.0.0.1:5000/async-function/hello/hello/world |
		sed -n 's/^slimfaas-element-id: \([0-9a-f-]*\).*/\1/Ip')
	timeout 60 bash -c "until curl -sS http://127.0.0.1:5000/async-calls/$id | grep -q Succeeded; do sleep 0.1; done"
`

func TestProgramsStartByHand(t *testing.T) {
	const page, heading = "../../../docs/getting-started/install.md", "## Start the three programs by hand"
	t.Cleanup(func() { runCommand(t, "", "bash", "-c", "docker rm -f hello; docker network rm functions") })
	script := `set -e
		PATH=$PWD/../../../bin:$PATH
		cd "$0"
		trap 'status=$?; [ $status = 0 ] || tail *.log >&2; kill $(jobs -p); wait; exit $status' EXIT
		` + strings.Join(docpage.Blocks(t, page, heading, "sh"), "") + awaitAsyncCall
	got := runCommand(t, "", "bash", "-c", script, t.TempDir())
	if strings.Count(got, "Hello world") != 2 {
		t.Errorf("the section's commands printed %q, want the function's response from each of two edges", got)
	}
	if !regexp.MustCompile(`(?m)^hello +(Ready|Starting)`).MatchString(got) {
		t.Errorf("the section's commands printed %q, want a list in which hello is awake", got)
	}
}
