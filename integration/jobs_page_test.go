package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

var (
	aStatus = regexp.MustCompile(`# (\d{3})\b`)
	anID    = regexp.MustCompile(`"Id":"([^"]+)"`)
)

// TestTheJobsPage types the commands that docs/jobs.md shows for the laptop. Where the page shows no status, any success will do.
func TestTheJobsPage(t *testing.T) {
	inCompany(t)
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	page, err := os.ReadFile("../docs/jobs.md")
	if err != nil {
		t.Fatal(err)
	}
	var c *cluster.Cluster
	id, typed := "", 0
	for _, heading := range []string{"## An example", "## Schedules"} {
		_, section, found := strings.Cut(string(page), "\n"+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		_, manifest, shown := strings.Cut(section, "```yaml\n")
		manifest, _, _ = strings.Cut(manifest, "```")
		if !found || !shown {
			t.Fatalf("docs/jobs.md has no section %q with a manifest", heading)
		}
		file := filepath.Join(t.TempDir(), "mine.yaml")
		if err := os.WriteFile(file, []byte(manifest), 0o600); err != nil {
			t.Fatal(err)
		}
		if said, err := exec.Command(filepath.Join(cluster.Bin(), "local"), "validate", "-f", file).CombinedOutput(); err != nil {
			t.Errorf("the manifest of %q: %s %v", heading, said, err)
		}
		if c == nil {
			_, jobs, _ := strings.Cut(manifest, "jobs:\n")
			c = cluster.Start(t, cluster.Options{Queues: 1, Functions: "  {}", Extra: "jobs:\n" + jobs})
		}
		for line := range strings.SplitSeq(strings.ReplaceAll(section, "\\\n", ""), "\n    ") {
			line, _, _ = strings.Cut(line, "\n")
			if words, command := strings.CutPrefix(line, "bin/slimfaas "); command {
				words, says, _ := strings.Cut(words, "#")
				says = strings.TrimSpace(says)
				if !strings.HasPrefix(says, "hello") {
					says = "" // what it is, and not what it prints
				}
				somebodyAt(t, c).types(words, 0, says)
				typed++
			}
			if !strings.HasPrefix(line, "curl ") {
				continue
			}
			want := "2"
			if status := aStatus.FindStringSubmatch(line); status != nil {
				want = status[1]
			}
			line = strings.NewReplacer("http://127.0.0.1:30021", c.URL(0), "<that id>", id, "curl ", `curl -sS -w '\n%{http_code}' `).Replace(line)
			said, err := exec.Command("sh", "-c", line).CombinedOutput()
			if err != nil || !strings.HasPrefix(string(said[strings.LastIndexByte(string(said), '\n')+1:]), want) {
				t.Errorf("%s\n%s %v, want %s", line, said, err, want)
			}
			if given := anID.FindSubmatch(said); given != nil {
				id = string(given[1])
			}
			typed++
		}
	}
	if typed < 7 {
		t.Errorf("only %d commands were found", typed)
	}
}
