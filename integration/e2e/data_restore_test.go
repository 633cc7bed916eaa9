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

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestETagsGrowAcrossRestoreAndRecovery rolls back to the same old state twice, losing writes each time. New
// ETags must still be larger than the lost ones.
func TestETagsGrowAcrossRestoreAndRecovery(t *testing.T) {
	for command, nodeCount := range map[string]int{"restore": 3, "recover": 1} {
		t.Run(command, func(t *testing.T) {
			harness.LimitedParallel(t)
			c := cluster.Start(t, cluster.Options{Queues: nodeCount, Functions: "  {}"})
			data, admin, nodeNames := harness.DataClient{T: t, Cluster: c, Edge: 0}, harness.NewQueueAdmin(t, c), c.Queues()
			keptETag := data.WriteWithRetry("POST sets/config", "first").ETag()
			backupPath, staleNodeDir := filepath.Join(t.TempDir(), "backup"), t.TempDir()
			installationID := regexp.MustCompile(`installation (\w+)`).FindStringSubmatch(admin.MustRun("backup", backupPath))[1]
			if command == "recover" {
				c.Stop(syscall.SIGTERM)
				if err := os.CopyFS(staleNodeDir, os.DirFS(filepath.Join(c.State, nodeNames[0]))); err != nil {
					t.Fatal(err)
				}
				c.Run()
			}
			lostETag := data.WriteWithRetry("POST sets/config", "lost").ETag()
			for round := range 2 {
				c.Stop(syscall.SIGTERM)
				for _, name := range nodeNames {
					dir, args := filepath.Join(c.State, name), []string{"restore", backupPath}
					err := os.RemoveAll(dir)
					if err == nil && command == "recover" {
						err, args = os.CopyFS(dir, os.DirFS(staleNodeDir)), []string{"recover", "--installation", installationID}
					}
					if err != nil {
						t.Fatal(err)
					}
					cmd := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "queue"), args...)
					cmd.Env = append(c.Env(), "QUEUE_NAME="+name, "QUEUE_DATA_DIR="+dir,
						"QUEUE_MEMBERS="+strings.Join(admin.MemberEntries, ","))
					if out, err := cmd.CombinedOutput(); err != nil {
						t.Fatalf("queue %s failed: %v\n%s", strings.Join(args, " "), err, out)
					}
				}
				c.Run()
				// The If-Match header also checks that stored values keep their ETags.
				newETag := data.WriteWithRetry("POST sets/config", "other", fmt.Sprintf(`If-Match: "%d"`, keptETag)).ETag()
				if newETag <= lostETag {
					t.Errorf("round %d: the ETag is %d, and a lost write had %d", round, newETag, lostETag)
				}
				data.Expect("GET sets/config", "", 200, "other", fmt.Sprintf(`If-None-Match: "%d"`, lostETag))
				file := harness.RandomContent(300_000)
				lostETag = data.Expect("PUT files/large", file, 200, "large").ETag()
				data.Expect("GET files/large", "", 200, file)
				c.WaitForAgreement(30 * time.Second)
			}
		})
	}
}
