package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// componentPID returns the PID of a component of the local test cluster. It skips the test on an external
// cluster.
func componentPID(t *testing.T, name string) int {
	t.Helper()
	dir := os.Getenv("E2E_CLUSTER_DIR")
	if dir == "" {
		t.Skip("needs the local test cluster, because it stops cluster components")
	}
	raw, err := os.ReadFile(filepath.Join(dir, "pid", name))
	if err != nil {
		t.Fatal(err)
	}
	var pid int
	if _, err := fmt.Sscan(string(raw), &pid); err != nil {
		t.Fatal(err)
	}
	return pid
}

// TestWithoutTheAPIServer freezes the API server, which is harder to handle than a crash. Sync and async
// calls to running functions must continue, nothing may be scaled on stale data, and waking must work within
// seconds of recovery.
func TestWithoutTheAPIServer(t *testing.T) {
	requireCluster(t)
	pid := componentPID(t, "apiserver")
	ensureInstalled(t)
	outage := 15 * time.Second
	if isFullRun() {
		outage = 5 * time.Minute
	}
	applyManifest(t, functionManifest("Deployment", "warm", "ReplicasMin", "2", "NumberParallelRequest",
		"100")+functionManifest("Deployment", "cold", "TimeoutSecondBeforeSetReplicasMin", "600")+
		functionManifest("Deployment", "idle", "TimeoutSecondBeforeSetReplicasMin", "10"))
	waitForReplicas(t, "warm", 2)
	eventually(t, 30*time.Second, "idle is awake", func() error { return getOK("/function/idle/hello/x") })
	// Bypass the Service: after 40 s Kubernetes considers the node dead and briefly removes its pods from all
	// Services.
	t.Setenv("SLIMFAAS_URL_E2E", edgeURLs(t)[0])
	l := startLoad("warm", 50)
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	resume := func() { _ = syscall.Kill(pid, syscall.SIGCONT) }
	t.Cleanup(resume)
	time.Sleep(outage) // the outage itself
	resume()
	recoveryTime := make(chan time.Duration, 1)
	ended := time.Now()
	l.work.Go(func() {
		for time.Since(ended) < 2*time.Minute {
			if status, _, _, err := sendRequest(http.MethodGet, "/function/cold/hello/x", nil, ""); err == nil &&
				status == http.StatusOK {
				recoveryTime <- time.Since(ended)
				return
			}
			time.Sleep(50 * time.Millisecond) // pause between retries
		}
		t.Error("a sleeping function did not recover")
		recoveryTime <- 0
	})
	scaleUpTime := eventually(t, time.Minute, "a sleeping function is scaled up again", func() error {
		if wanted, _ := replicaCounts(t, "deployment", "cold"); wanted != 1 {
			return errNotYet
		}
		return nil
	})
	reportFigure(t, fmt.Sprintf("recovery from an outage of %v: a sleeping function is raised after", outage),
		scaleUpTime.Round(10*time.Millisecond), 5*time.Second)
	// The remaining delay is not limited, because Kubernetes controllers back off for up to 30 s after a long
	// outage.
	t.Logf("figure outage of %v: its call is answered after %v (a pod's start of about 1.5 s in it)",
		outage, (<-recoveryTime).Round(10*time.Millisecond))
	l.stopAndVerify(t, "outage of the API server", 0)
	if wanted, _ := replicaCounts(t, "deployment", "warm"); wanted != 2 {
		t.Errorf("warm has %d replicas", wanted)
	}
}

// TestFrozenLeaderMakesNoStaleWrites freezes the leading scaler until another has taken its Lease, and checks
// that it does not scale anything when it resumes.
func TestFrozenLeaderMakesNoStaleWrites(t *testing.T) {
	requireCluster(t)
	_ = componentPID(t, "apiserver") // skips the test on an external cluster
	ensureInstalled(t)
	timeout, frozen, after := 15*time.Second, 22*time.Second, 5*time.Second
	if isFullRun() {
		timeout, frozen, after = 25*time.Second, time.Minute, 10*time.Second
	}
	applyManifest(t,
		functionManifest("Deployment", "kept", "TimeoutSecondBeforeSetReplicasMin", strconv.Itoa(int(timeout.Seconds()))))
	eventually(t, 30*time.Second, "kept is awake", func() error { return getOK("/function/kept/hello/x") })
	old, err := leaderPod(t)
	if err != nil {
		t.Fatal(err)
	}
	if err := signalPod(t, old, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	thaw := func() { _ = signalPod(t, old, syscall.SIGCONT) }
	defer thaw()
	began := time.Now()
	eventually(t, 25*time.Second, "another leads", func() error {
		now, err := leaderPod(t)
		if err == nil && now == old {
			err = errNotYet
		}
		return err
	})
	t.Logf("figure takeover: another leads %v after the leader froze (bar 20 s)",
		time.Since(began).Round(100*time.Millisecond))
	// Keep the function awake with calls that the frozen scaler does not see. By its stale state the function
	// is idle.
	for time.Since(began) < frozen {
		if err := getOK("/function/kept/hello/x"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond) // pause between calls
	}
	thaw()
	for until := time.Now().Add(after); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		if err := getOK("/function/kept/hello/x"); err != nil {
			t.Fatal(err)
		}
		if wanted, _ := replicaCounts(t, "deployment", "kept"); wanted != 1 {
			t.Fatalf("%d replicas after the old leader went on", wanted)
		}
	}
}
