package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// mustWrite retries a write until the queue accepts it, for example after a start or an election.
func (s store) mustWrite(request, body string, headers ...string) (got said) {
	s.t.Helper()
	s.c.Eventually(30*time.Second, request+" is accepted", func() error {
		got = s.ask(request, body, headers...)
		if got.status != 200 {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	return got
}

// TestETagsGrowAcrossRestoreAndRecovery returns to one old state twice, so that each time writes are lost.
func TestETagsGrowAcrossRestoreAndRecovery(t *testing.T) {
	for command, nodes := range map[string]int{"restore": 3, "recover": 1} {
		t.Run(command, func(t *testing.T) {
			inCompany(t)
			c := cluster.Start(t, cluster.Options{Queues: nodes, Functions: "  {}"})
			s, o, names := store{t, c, 0}, newOperator(t, c), c.Queues()
			kept := s.mustWrite("POST sets/config", "first").etag()
			backup, lagging := filepath.Join(t.TempDir(), "backup"), t.TempDir()
			installation := regexp.MustCompile(`installation (\w+)`).FindStringSubmatch(o.must("backup", backup))[1]
			if command == "recover" {
				c.Stop(syscall.SIGTERM)
				if err := os.CopyFS(lagging, os.DirFS(filepath.Join(c.State, names[0]))); err != nil {
					t.Fatal(err)
				}
				c.Run()
			}
			lost := s.mustWrite("POST sets/config", "lost").etag()
			for round := range 2 {
				c.Stop(syscall.SIGTERM)
				for _, name := range names {
					dir, args := filepath.Join(c.State, name), []string{"restore", backup}
					err := os.RemoveAll(dir)
					if err == nil && command == "recover" {
						err, args = os.CopyFS(dir, os.DirFS(lagging)), []string{"recover", "--installation", installation}
					}
					if err != nil {
						t.Fatal(err)
					}
					cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "queue"), args...)
					cmd.Env = append(c.Env(), "QUEUE_NAME="+name, "QUEUE_DATA_DIR="+dir, "QUEUE_MEMBERS="+strings.Join(o.list, ","))
					if out, err := cmd.CombinedOutput(); err != nil {
						t.Fatalf("%s: %v: %s", command, err, out)
					}
				}
				c.Run()
				// The condition also shows that stored values keep their ETags.
				next := s.mustWrite("POST sets/config", "other", fmt.Sprintf(`If-Match: "%d"`, kept)).etag()
				if next <= lost {
					t.Errorf("round %d: the ETag is %d, and a lost write had %d", round, next, lost)
				}
				s.want("GET sets/config", "", 200, "other", fmt.Sprintf(`If-None-Match: "%d"`, lost))
				file := randomContent(300_000)
				lost = s.want("PUT files/large", file, 200, "large").etag()
				s.want("GET files/large", "", 200, file)
				c.Agreed(30 * time.Second)
			}
		})
	}
}
