package e2e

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
	"github.com/slimfaas/slimfaas/integration/harness"
)

// TestETagsGrowAcrossRestoreAndRecovery rolls back to the same old state twice, losing writes each time. New
// ETags must still be larger than the lost ones.
func TestETagsGrowAcrossRestoreAndRecovery(t *testing.T) {
	for command, nodes := range map[string]int{"restore": 3, "recover": 1} {
		t.Run(command, func(t *testing.T) {
			harness.LimitedParallel(t)
			c := cluster.Start(t, cluster.Options{Queues: nodes, Functions: "  {}"})
			data, admin, names := harness.DataClient{T: t, Cluster: c, Edge: 0}, harness.NewQueueAdmin(t, c), c.Queues()
			kept := data.WriteWithRetry("POST sets/config", "first").ETag()
			backup, lagging := filepath.Join(t.TempDir(), "backup"), t.TempDir()
			installation := regexp.MustCompile(`installation (\w+)`).FindStringSubmatch(admin.MustRun("backup", backup))[1]
			if command == "recover" {
				c.Stop(syscall.SIGTERM)
				if err := os.CopyFS(lagging, os.DirFS(filepath.Join(c.State, names[0]))); err != nil {
					t.Fatal(err)
				}
				c.Run()
			}
			lost := data.WriteWithRetry("POST sets/config", "lost").ETag()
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
					cmd.Env = append(c.Env(), "QUEUE_NAME="+name, "QUEUE_DATA_DIR="+dir,
						"QUEUE_MEMBERS="+strings.Join(admin.MemberEntries, ","))
					if out, err := cmd.CombinedOutput(); err != nil {
						t.Fatalf("%s: %v: %s", command, err, out)
					}
				}
				c.Run()
				// The condition also shows that stored values keep their ETags.
				next := data.WriteWithRetry("POST sets/config", "other", fmt.Sprintf(`If-Match: "%d"`, kept)).ETag()
				if next <= lost {
					t.Errorf("round %d: the ETag is %d, and a lost write had %d", round, next, lost)
				}
				data.Expect("GET sets/config", "", 200, "other", fmt.Sprintf(`If-None-Match: "%d"`, lost))
				file := harness.RandomContent(300_000)
				lost = data.Expect("PUT files/large", file, 200, "large").ETag()
				data.Expect("GET files/large", "", 200, file)
				c.WaitForAgreement(30 * time.Second)
			}
		})
	}
}
