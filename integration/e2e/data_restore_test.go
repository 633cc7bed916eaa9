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
func (d DataClient) mustWrite(request, body string, headers ...string) (got DataResponse) {
	d.t.Helper()
	d.c.Eventually(30*time.Second, request+" is accepted", func() error {
		got = d.do(request, body, headers...)
		if got.status != 200 {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	return got
}

// TestETagsGrowAcrossRestoreAndRecovery rolls back to the same old state twice, losing writes each time. New
// ETags must still be larger than the lost ones.
func TestETagsGrowAcrossRestoreAndRecovery(t *testing.T) {
	for command, nodes := range map[string]int{"restore": 3, "recover": 1} {
		t.Run(command, func(t *testing.T) {
			LimitedParallel(t)
			c := cluster.Start(t, cluster.Options{Queues: nodes, Functions: "  {}"})
			data, admin, names := DataClient{t, c, 0}, NewQueueAdmin(t, c), c.Queues()
			kept := data.mustWrite("POST sets/config", "first").etag()
			backup, lagging := filepath.Join(t.TempDir(), "backup"), t.TempDir()
			installation := regexp.MustCompile(`installation (\w+)`).FindStringSubmatch(admin.mustRun("backup", backup))[1]
			if command == "recover" {
				c.Stop(syscall.SIGTERM)
				if err := os.CopyFS(lagging, os.DirFS(filepath.Join(c.State, names[0]))); err != nil {
					t.Fatal(err)
				}
				c.Run()
			}
			lost := data.mustWrite("POST sets/config", "lost").etag()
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
					cmd.Env = append(c.Env(), "QUEUE_NAME="+name, "QUEUE_DATA_DIR="+dir, "QUEUE_MEMBERS="+strings.Join(admin.members, ","))
					if out, err := cmd.CombinedOutput(); err != nil {
						t.Fatalf("%s: %v: %s", command, err, out)
					}
				}
				c.Run()
				// The condition also shows that stored values keep their ETags.
				next := data.mustWrite("POST sets/config", "other", fmt.Sprintf(`If-Match: "%d"`, kept)).etag()
				if next <= lost {
					t.Errorf("round %d: the ETag is %d, and a lost write had %d", round, next, lost)
				}
				data.want("GET sets/config", "", 200, "other", fmt.Sprintf(`If-None-Match: "%d"`, lost))
				file := randomContent(300_000)
				lost = data.want("PUT files/large", file, 200, "large").etag()
				data.want("GET files/large", "", 200, file)
				c.Agreed(30 * time.Second)
			}
		})
	}
}
