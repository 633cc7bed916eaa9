package e2e

import (
	"fmt"
	"sync"
	"testing"
	"time"
)

// TestExclusiveGroup calls three members at once. Each locks the same file on the node, and an overlap fails all
// later starts.
func TestExclusiveGroup(t *testing.T) {
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	names := []string{"llm", "speech", "image"}
	lock := fmt.Sprintf(`          env: [{name: LOCK_FILE, value: /gpu/slimfaas-gpu-%d}]
          volumeMounts: [{name: gpu, mountPath: /gpu}]
      volumes: [{name: gpu, hostPath: {path: /tmp}}]
`, time.Now().UnixNano())
	for _, name := range names {
		applyManifest(t, functionManifest("Deployment", name,
			"ExclusiveGroup", "gpu0", "ExclusiveMinStay", "1s", "ExclusiveMaxWait", "2s")+lock)
		eventually(t, time.Minute, name+" is known", func() error { return getExpecting200("/status-function/" + name) })
	}
	var calls sync.WaitGroup
	for _, name := range names {
		calls.Go(func() {
			if err := getExpecting200("/function/" + name + "/hello/x"); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	calls.Wait()
}
