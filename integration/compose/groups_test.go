//go:build compose

package compose

import (
	"os"
	"sync"
	"testing"
)

// testExclusiveGroup calls three members at once. Each locks the same file, and an overlap fails all later starts.
func testExclusiveGroup(t *testing.T, s *stack) {
	lockDir, names := t.TempDir(), []string{"llm", "speech", "image"}
	if err := os.Chmod(lockDir, 0o777); err != nil { // the containers run as another user
		t.Fatal(err)
	}
	for _, name := range names {
		s.createFunction(t, name, func(c *containerSpec) {
			c.Labels["SlimFaas/ExclusiveGroup"], c.Labels["SlimFaas/ExclusiveMinStay"] = "gpu0", "1s"
			c.Env, c.HostConfig.Binds = []string{"LOCK_FILE=/gpu/lock"}, []string{lockDir + ":/gpu"}
		})
	}
	waitUntilDiscovered(t, names...)
	for range sizeForRun(2, 20) {
		var calls sync.WaitGroup
		for _, name := range names {
			calls.Go(func() {
				if err := callHello(name); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			})
		}
		calls.Wait()
	}
}
