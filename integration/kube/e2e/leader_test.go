package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestLeaderFailoverKeepsReplicaCounts repeatedly kills the leading scaler. Another must take over quickly,
// without changing the replica count of any awake or sleeping function.
func TestLeaderFailoverKeepsReplicaCounts(t *testing.T) {
	requireCluster(t)
	_ = componentPID(t, "apiserver") // skips the test on an external cluster
	ensureInstalled(t)
	kills := 1 // TestWakeWithoutALeader covers one more
	if isFullRun() {
		kills = 50
	}
	const prefix = "steady"
	applyManifest(t, functionManifest("Deployment", prefix+"-awake", "ReplicasMin", "2")+functionManifest("Deployment",
		prefix+"-asleep", "TimeoutSecondBeforeSetReplicasMin", "600")+
		functionManifest("StatefulSet", prefix+"-set", "ReplicasMin", "1"))
	waitForReplicas(t, prefix+"-awake", 2)
	waitForReplicas(t, prefix+"-set", 1)
	var mu sync.Mutex
	scales := map[string]int{}
	var changes []string
	a := newAPIClient(t)
	for _, kind := range []string{"deployments", "statefulsets"} {
		a.watch(t, "/apis/apps/v1/namespaces/"+namespace+"/"+kind+"?watch=1", func(
			at time.Time, _ string, raw json.RawMessage,
		) {
			var o struct {
				Metadata struct{ Name string }
				Spec     struct{ Replicas int }
			}
			if json.Unmarshal(raw, &o) != nil || !strings.HasPrefix(o.Metadata.Name, prefix) {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if old, known := scales[o.Metadata.Name]; known && old != o.Spec.Replicas {
				changes = append(changes,
					fmt.Sprintf("%s %s %d → %d", at.Format("15:04:05"), o.Metadata.Name, old, o.Spec.Replicas))
			}
			scales[o.Metadata.Name] = o.Spec.Replicas
		})
	}
	var takeovers []time.Duration
	for range kills {
		var old string
		eventually(t, 40*time.Second, "a scaler leads", func() (err error) {
			old, err = leaseHolder(t)
			return err
		})
		pod, _, _ := strings.Cut(old, "_")
		killPod(t, pod)
		if isFullRun() { // delete the pod to avoid the kubelet's crash-loop backoff
			kubectl(t, "delete", "pod", pod, "-n", namespace, "--force", "--grace-period=0", "--wait=false")
		}
		took := eventually(t, 40*time.Second, "another leads", func() error {
			now, err := leaseHolder(t)
			if err == nil && now == old {
				err = errNotYet
			}
			return err
		})
		takeovers = append(takeovers, took)
		if took > 20*time.Second {
			t.Errorf("another led after %v", took)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if len(changes) > 0 {
		t.Errorf("replica counts changed without any calls: %s", strings.Join(changes, ", "))
	}
	t.Logf("figure takeovers: another leads %v after the kill in the median, %v at most, n=%d; %d changes of a scale",
		percentile(takeovers, 50).Round(100*time.Millisecond),
		percentile(takeovers, 100).Round(100*time.Millisecond), len(takeovers), len(changes))
}
