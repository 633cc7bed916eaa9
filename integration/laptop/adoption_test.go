package laptop

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// storeCall stores a call that stays pending, and returns its ID.
func (c *checkout) storeCall(function string) string {
	c.t.Helper()
	id, _, _ := strings.Cut(c.runCLI("call", function, "/who", "--async", "-H", "SlimFaas-Delay: 1h"), "\n")
	return id
}

func (c *checkout) renameTo(name string) (formerDir string) {
	c.t.Helper()
	formerDir = c.dir
	dir := filepath.Join(filepath.Dir(c.dir), name)
	if err := os.Rename(formerDir, dir); err != nil {
		c.t.Fatal(err)
	}
	c.moveTo(dir)
	return formerDir
}

func wantNoSubstring(t *testing.T, text, unwanted string) {
	t.Helper()
	if strings.Contains(text, unwanted) {
		t.Errorf("got %q, and want none, in:\n%s", unwanted, text)
	}
}

func TestRenamedDirectoryAdoptsItsNamesOnlyWhenAsked(t *testing.T) {
	harness.LimitedParallel(t)
	c := writeCheckout(t, Machine{Command: localCommands(t)}, "shop", checkoutManifest)
	c.start()
	c.awaitJob()
	apiCall := c.storeCall("api")
	billingCall := c.storeCall("billing")
	c.runCLI("pause", "billing")
	runID := c.leaveRunAndSchedule()
	wantCLI(t, c.Up, "up -d --name other", 2, "--name needs exactly one function")

	// It is renamed while it runs.
	formerDir := c.renameTo("webshop")
	wantCLI(t, c.Up, "down", 0, "nothing is running for this directory", "`slimfaas down "+formerDir+"`")
	c.runCLI("down", formerDir)

	output := c.start()
	firstLine, _, _ := strings.Cut(output, "\n")
	wantSubstrings(t, firstLine, formerDir, "`slimfaas up --name billing`")
	wantSubstrings(t, output, "api runs as api-2", "billing runs as billing-2", "job reset-db runs as reset-db-2")
	wantCLI(t, c.Up, "calls api", 0, "No pending async calls")

	// A call that was accepted under a substitute name is not given up for the adoption.
	substituteCall := c.storeCall("api")
	c.runCLI("down")
	output = c.start("--name", "billing")
	wantSubstrings(t, output, "adopted from "+formerDir+", with their stored calls: billing, job reset-db\n",
		"api was not adopted", "`slimfaas calls api-2.slimfaas --cancel`", "`slimfaas up --name api`")
	wantCLI(t, c.Up, "calls api", 0, substituteCall)
	wantCLI(t, c.Up, "calls billing", 0, billingCall)
	wantCLI(t, c.Up, "jobs reset-db", 0, runID)
	wantCLI(t, c.Up, "up --reload", 0, "no function has changed")

	c.runCLI("calls", "api-2.slimfaas", "--cancel")
	c.runCLI("down")
	output = c.start("--name", "api")
	wantSubstrings(t, output, "with their stored calls: api\n")
	wantNoSubstring(t, output, "runs as")
	wantCLI(t, c.Up, "calls api", 0, apiCall)

	// The same command works again, as from the shell's history.
	c.runCLI("down")
	wantNoSubstring(t, c.start("--name", "api"), "runs as")
	wantCLI(t, c.Up, "calls api", 0, apiCall)
}

func TestRenamedIsolatedProjectAdoptsItsStack(t *testing.T) {
	harness.LimitedParallel(t)
	c := writeCheckout(t, Machine{Command: localCommands(t)}, "shop", checkoutManifest)
	c.start("--isolated")
	id := c.storeCall("api")
	c.runCLI("down")
	formerDir := c.renameTo("webshop")

	output := c.start("--isolated")
	advice := regexp.MustCompile("^[^\n]*`slimfaas up (--name [^`]+)`.* move away (.+), which").FindStringSubmatch(output)
	if advice == nil {
		t.Fatalf("up does not begin with the command that adopts the stack:\n%s", output)
	}
	flags := strings.Fields(advice[1])
	laterCall := c.storeCall("api")
	c.runCLI("down")
	wantSubstrings(t, c.start(flags...), "move away") // it replaces no data
	wantCLI(t, c.Up, "calls api", 0, laterCall)

	c.runCLI("down")
	if err := os.Rename(advice[2], advice[2]+".old"); err != nil {
		t.Fatal(err)
	}
	output = c.start(flags...)
	wantSubstrings(t, output, "adopted from "+formerDir)
	wantNoSubstring(t, output, "runs as")
	wantCLI(t, c.Up, "calls api", 0, id)
}

func TestRenamedDirectoryWithoutManifestGetsItsCall(t *testing.T) {
	harness.LimitedParallel(t)
	c := newCheckout(t, Machine{Command: localCommands(t)}, writeApp(t, "blog", map[string]string{"index.html": "x"}))
	c.runCLI("up", "-d")
	id := c.storeCall("blog")
	c.runCLI("down")
	c.renameTo("weblog")
	output := c.runCLI("up", "-d")
	advice := regexp.MustCompile("^[^\n]*`slimfaas (up --name blog)`").FindStringSubmatch(output)
	if advice == nil {
		t.Fatalf("up does not begin with the command that adopts the name blog:\n%s", output)
	}
	wantSubstrings(t, output, "This note appears while", "`slimfaas calls blog.slimfaas --cancel`")
	c.runCLI("down")
	wantCLI(t, c.Up, advice[1]+" -d", 0, "adopted from", "http://blog.localhost")
	wantCLI(t, c.Up, "calls blog", 0, id)
}

func TestAdoptionEndsSubscriptionsOfTheNumberedName(t *testing.T) {
	harness.LimitedParallel(t)
	c := newCheckout(t, Machine{Command: localCommands(t)}, writeApp(t, "shop", map[string]string{
		"slimfaas.local.yaml": `functions: {mailer: {command: [slimfaas, files, .], annotations: {SlimFaas/SubscribeStream: "${STREAM}"}}}`,
		"my env":              "STREAM=orders",
	}))
	up := []string{"up", "-d", "--env-file", "my env"}
	c.runCLI(up...)
	c.storeCall("mailer")
	c.runCLI("down")
	c.renameTo("webshop")
	wantSubstrings(t, c.runCLI(up...), "`slimfaas up --name mailer --env-file 'my env'`")
	testkit.Eventually(t, testkit.Deadline, "mailer-2 subscribes", func() bool {
		return strings.Contains(c.runCLI("streams"), "mailer-2")
	})
	c.runCLI("down")
	c.runCLI(append(up, "--name", "mailer")...)
	wantNoSubstring(t, c.runCLI("streams"), "mailer-2")
}
