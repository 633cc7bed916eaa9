package web

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// jsLogShows returns an expression that is true if the log box shows the text without being scrolled.
func jsLogShows(text string) string {
	return `((box, text) => {
  const at = box?.firstChild.data.lastIndexOf(text) ?? -1;
  if (at < 0) return false;
  const range = new Range();
  range.setStart(box.firstChild, at);
  range.setEnd(box.firstChild, at + text.length);
  const [inner, outer] = [range, box].map((e) => e.getBoundingClientRect());
  return inner.top >= outer.top && inner.bottom <= outer.bottom;
})(document.querySelector('.log'), ` + jsString(text) + ")"
}

func TestFailuresAreToldInOrder(t *testing.T) {
	testkit.SkipIfShort(t)
	if _, err := exec.LookPath("node"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("Node.js is not installed")
	}
	b := startBrowser(t)
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("typo.js", "const port = ;")
	// Once the file "stay" exists, the script outlives the crash of its server, as nodemon does.
	watcher := write("watch.sh", `cd "$(dirname "$0")"; node typo.js; test -e stay && exec sleep 600`)
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  billing:
    command: [node, %q]
    annotations: {SlimFaas/Function: "true", SlimFaas/Configuration: '{"DefaultAsync": {"TimeoutRetries": [1]}}'}
  mailer:
    command: [sh, %q]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
`, write("billing.js", billingScript), watcher),
	})
	charge := submitCall(t, c, "billing/charge", "Accept", "*/*")
	refund := submitCall(t, c, "billing/refund", "Accept", "*/*")

	page := b.openDashboard(dashboardURL(c, 0) + "/#f=mailer")
	page.waitFor("it crashes", jsPageContains("mailer is crashing"))
	write("stay", "")
	page.waitFor("its next start has one state", jsRowContains("mailer", "trying again")+" && "+
		jsRowContains("mailer", "Crashing")+" && !"+jsPageContains("Starting:")+" && !"+jsPageContains("usually starts"))
	page.waitFor("the error is in sight", jsLogShows("SyntaxError"))
	page.saveForReview("a start between crashes")

	awaitHistory := func(id, firstWords string) {
		t.Helper()
		page.waitFor("the history is "+firstWords, "location.hash = '#c="+id+"', [...document.querySelectorAll('.steps span')]"+
			`.map((e) => e.innerText.match(/\w+( \d)?/)[0]).join() === `+jsString(firstWords))
	}
	awaitHistory(refund, "Accepted,Attempt 1,Failed")
	awaitHistory(charge, "Accepted,Attempt 1,Attempt 2,Failed")
	write("fixed", "")
	page.waitFor("it is redriven", jsClickButton("Redrive"))
	awaitHistory(charge, "Accepted,Attempt 1,Attempt 2,Failed,Redriven,Attempt 1,Succeeded")
	page.waitFor("the count says what it covers", jsPageContains("1 since the redrive"))
	page.saveForReview("a redriven call")
	awaitHistory(refund, "Accepted,Attempt 1,Failed")
	page.waitFor("it is redriven", jsClickButton("Redrive"))
	awaitHistory(refund, "Accepted,Attempt 1,Failed,Redriven,Attempt 1,Failed")
}
