package faults

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

var (
	statusCommentPattern = regexp.MustCompile(`# (\d{3})\b`)
	idFieldPattern       = regexp.MustCompile(`"Id":"([^"]+)"`)
)

// TestJobsDocExamples runs the commands that docs/guides/jobs.md shows for the local stack. Where the page gives no
// status, any 2xx is accepted.
func TestJobsDocExamples(t *testing.T) {
	harness.LimitedParallel(t)
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	page, err := os.ReadFile("../../docs/guides/jobs.md")
	if err != nil {
		t.Fatal(err)
	}
	var c *cluster.Cluster
	lastRunID, commandsRun := "", 0
	for _, heading := range []string{"## An example", "## Schedules"} {
		_, section, found := strings.Cut(string(page), "\n"+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		_, manifest, hasManifest := strings.Cut(section, "```yaml\n")
		manifest, _, _ = strings.Cut(manifest, "```")
		if !found || !hasManifest {
			t.Fatalf("docs/guides/jobs.md has no section %q with a manifest", heading)
		}
		file := filepath.Join(t.TempDir(), "mine.yaml")
		if err := os.WriteFile(file, []byte(manifest), 0o600); err != nil {
			t.Fatal(err)
		}
		if output, err := exec.Command(filepath.Join(cluster.Bin(), "local"), "validate", "-f",
			file).CombinedOutput(); err != nil {
			t.Errorf("the manifest of %q: %s %v", heading, output, err)
		}
		if c == nil {
			_, jobs, _ := strings.Cut(manifest, "jobs:\n")
			c = cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Extra: "jobs:\n" + jobs})
		}
		for line := range strings.SplitSeq(strings.ReplaceAll(section, "\\\n", ""), "\n    ") {
			line, _, _ = strings.Cut(line, "\n")
			if args, isCLICommand := strings.CutPrefix(line, "bin/slimfaas "); isCLICommand {
				args, wantOutput, _ := strings.Cut(args, "#")
				wantOutput = strings.TrimSpace(wantOutput)
				if !strings.HasPrefix(wantOutput, "hello") {
					wantOutput = "" // the comment describes the command, not its output
				}
				harness.NewCLI(t, c).Run(args, 0, wantOutput)
				commandsRun++
			}
			if !strings.HasPrefix(line, "curl ") {
				continue
			}
			wantStatusPrefix := "2"
			if status := statusCommentPattern.FindStringSubmatch(line); status != nil {
				wantStatusPrefix = status[1]
			}
			line = strings.NewReplacer("http://127.0.0.1:30021", c.URL(0), "<that id>", lastRunID, "curl ",
				`curl -sS -w '\n%{http_code}' `).Replace(line)
			output, err := exec.Command("sh", "-c", line).CombinedOutput()
			if err != nil ||
				!strings.HasPrefix(string(output[strings.LastIndexByte(string(output), '\n')+1:]), wantStatusPrefix) {
				t.Errorf("%s\n%s %v, want %s", line, output, err, wantStatusPrefix)
			}
			if match := idFieldPattern.FindSubmatch(output); match != nil {
				lastRunID = string(match[1])
			}
			commandsRun++
		}
	}
	if commandsRun < 7 {
		t.Errorf("only %d commands were found", commandsRun)
	}
}
