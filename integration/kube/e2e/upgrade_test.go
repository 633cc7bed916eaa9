package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// backgroundLoad calls a function at a fixed rate and counts the results. Every tenth call is async.
type backgroundLoad struct {
	syncSent, syncFailed atomic.Int64
	inFlight             atomic.Int64 // sync calls only
	overlappedKill       atomic.Int64 // calls that may fail because they overlapped a kill
	firstFailure         atomic.Pointer[string]
	mu                   sync.Mutex
	acceptedIDs          []string
	asyncRefused         atomic.Int64
	stop                 chan struct{}
	wg                   sync.WaitGroup
}

func startLoad(function string, callsPerSecond int) *backgroundLoad {
	l := &backgroundLoad{stop: make(chan struct{})}
	l.wg.Go(func() {
		tick := time.NewTicker(time.Second / time.Duration(callsPerSecond))
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-l.stop:
				return
			case <-tick.C:
			}
			if i%10 == 0 {
				l.wg.Go(func() {
					status, _, header, err := sendRequest(http.MethodPost, "/async-function/"+function+"/hello/x", nil, "x")
					if err != nil || status != http.StatusAccepted {
						l.asyncRefused.Add(1)
						return
					}
					l.mu.Lock()
					l.acceptedIDs = append(l.acceptedIDs, header.Get("SlimFaas-Element-Id"))
					l.mu.Unlock()
				})
				continue
			}
			l.syncSent.Add(1)
			l.inFlight.Add(1)
			l.wg.Go(func() {
				defer l.inFlight.Add(-1)
				status, body, _, err := sendRequest(http.MethodGet, "/function/"+function+"/hello/x", nil, "")
				if err != nil || status != http.StatusOK {
					l.syncFailed.Add(1)
					text := fmt.Sprintf("%s %d %s %v", time.Now().Format("15:04:05.000"), status, body, err)
					l.firstFailure.CompareAndSwap(nil, &text)
				}
			})
		}
	})
	return l
}

// stopAndVerify stops the load and waits until every accepted async call has succeeded. It tolerates
// allowedFailures failed sync calls, plus one for each call that overlapped a kill.
func (l *backgroundLoad) stopAndVerify(t *testing.T, description string, allowedFailures int64) {
	t.Helper()
	close(l.stop)
	l.wg.Wait()
	allowedFailures += l.overlappedKill.Load()
	if n := l.syncFailed.Load(); n > allowedFailures {
		t.Errorf("%s: %d of %d sync calls failed, the first: %s", description, n, l.syncSent.Load(), *l.firstFailure.Load())
	}
	for _, id := range l.acceptedIDs {
		eventually(t, 60*time.Second, "async call "+id, func() error {
			_, body, _, err := sendRequest(http.MethodGet, "/async-calls/"+id+"?wait=5s", nil, "")
			if err == nil && !strings.Contains(strings.ToLower(body), "succeeded") {
				err = fmt.Errorf("%w: %s", errNotYet, body)
			}
			return err
		})
	}
	t.Logf("figure %s: %d sync calls, %d failed (%d may); %d async calls accepted and carried out, %d refused",
		description, l.syncSent.Load(), l.syncFailed.Load(), allowedFailures, len(l.acceptedIDs), l.asyncRefused.Load())
}

// waitForReplicas waits until every edge reports n ready replicas, because the next call may reach any edge.
func waitForReplicas(t *testing.T, function string, n int) {
	t.Helper()
	checkStatus := func(body string) error {
		if !strings.Contains(strings.ReplaceAll(body, " ", ""), fmt.Sprintf(`"NumberReady":%d,`, n)) {
			return fmt.Errorf("%w: %s", errNotYet, body)
		}
		return nil
	}
	description := fmt.Sprintf("%s has %d ready replicas", function, n)
	eventually(t, 90*time.Second, description, func() error {
		_, body, _, err := sendRequest(http.MethodGet, "/status-function/"+function, nil, "")
		if err == nil {
			err = checkStatus(body)
		}
		return err
	})
	eventually(t, 30*time.Second, description+" at every edge", func() error {
		for _, edge := range edgeURLs(t) {
			resp, err := client.Get(edge + "/status-function/" + function)
			if err != nil {
				return err
			}
			body, err := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			if err == nil {
				err = checkStatus(string(body))
			}
			if err != nil {
				return fmt.Errorf("%s: %w", edge, err)
			}
		}
		return nil
	})
}

// edgeURLs returns the direct URL of each edge pod, bypassing the Service.
func edgeURLs(t *testing.T) (urls []string) {
	t.Helper()
	for _, ip := range edgeIPs(t, namespace) {
		urls = append(urls, "http://"+ip+":5000")
	}
	return urls
}

// edgeIPs returns the addresses of the edge pods that are not terminating. A rollout counts as complete while the old
// pods still drain, and a connection to a deleted pod's address hangs until its timeout.
func edgeIPs(t *testing.T, namespace string) []string {
	t.Helper()
	return strings.Fields(kubectl(t, "get", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=edge", "-o",
		`go-template={{range .items}}{{if not .metadata.deletionTimestamp}}{{or .status.podIP ""}} {{end}}{{end}}`))
}

// upgradedImage returns the image with the second tag that the local test cluster provides. An external
// cluster has only the "dev" tag.
func upgradedImage(image string) string {
	if os.Getenv("E2E_CLUSTER_DIR") == "" {
		return image + ":dev"
	}
	return image + ":next"
}

// TestChangesUnderLoadLoseNothing checks that no call is lost during scale-downs, function rollouts, pod
// deletions, container crashes, and rolling restarts and upgrades of each SlimFaas component.
func TestChangesUnderLoadLoseNothing(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	scaleDownCount, rolloutCount, abruptRolloutCount := 2, 1, 1
	if isFullRun() {
		scaleDownCount = 10
		rolloutCount = 20
		abruptRolloutCount = 5
	}
	// The preStop delay from docs/operations/kubernetes.md lets calls already on their way reach a terminating pod.
	applyManifest(t, strings.Replace(functionManifest("Deployment", "busy", "ReplicasMin", "1", "NumberParallelRequest",
		"100"), "          ports:", "          lifecycle: {preStop: {sleep: {seconds: 2}}}\n          ports:", 1))
	waitForReplicas(t, "busy", 1)
	var l *backgroundLoad
	runUnderLoad := func(name string, run func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			l = startLoad("busy", 200)
			run(t)
			l.stopAndVerify(t, name, 0)
		})
	}
	runUnderLoad("scale-downs", func(t *testing.T) {
		for range scaleDownCount {
			scaleTo(t, "busy", 5)
			waitForReplicas(t, "busy", 5)
			scaleTo(t, "busy", 1)
			waitForReplicas(t, "busy", 1)
		}
		scaleTo(t, "busy", 2)
		waitForReplicas(t, "busy", 2)
	})
	runUnderLoad("rollouts", func(t *testing.T) {
		rollOutRepeatedly(t, "busy", rolloutCount)
	})
	t.Run("rollouts of a function without a preStop delay", func(t *testing.T) {
		applyManifest(t, functionManifest("Deployment", "abrupt", "ReplicasMin", "2", "NumberParallelRequest", "100"))
		waitForReplicas(t, "abrupt", 2)
		l := startLoad("abrupt", 200)
		rollOutRepeatedly(t, "abrupt", abruptRolloutCount)
		// allow for the calls in flight on each pod
		l.stopAndVerify(t, "rollouts of one that refuses at once", int64(2*2*abruptRolloutCount))
		kubectl(t, "delete", "-n", namespace, "--wait=false", "deployment/abrupt")
	})
	runUnderLoad("deleted pods", func(t *testing.T) {
		for range 2 {
			pods := strings.Fields(kubectl(t, "get", "pods", "-n", namespace, "-l", "app=busy",
				"--field-selector=status.phase=Running", "-o", "name"))
			kubectl(t, "delete", "-n", namespace, "--wait=true", pods[0]) // wait under load until it is deleted
			waitForReplicas(t, "busy", 2)
		}
	})
	runUnderLoad("killed containers", func(t *testing.T) {
		pods := strings.Fields(kubectl(t, "get", "pods", "-n", namespace, "-l", "app=busy",
			"--field-selector=status.phase=Running", "-o", "jsonpath={.items[*].metadata.name}"))
		for _, pod := range pods { // kill each only once: a second restart is delayed by 10 s
			before := restartCount(t, pod)
			killPodUnderLoad(t, l, pod)
			eventually(t, 30*time.Second, "the kubelet has started it again", func() error {
				if restartCount(t, pod) == before {
					return errNotYet
				}
				return nil
			})
			waitForReplicas(t, "busy", 2)
		}
	})
	for _, workload := range []string{
		"deployment/slimfaas-scaler", "deployment/slimfaas-edge", "statefulset/slimfaas-queue",
	} {
		if !isFullRun() {
			continue // the upgrades below also restart each component
		}
		runUnderLoad("rolling restart of "+workload, func(t *testing.T) {
			kubectl(t, "rollout", "restart", "-n", namespace, workload)
			waitForRollout(t, workload)
		})
	}
	for _, component := range []string{"scaler", "edge", "queue"} {
		workload := "deployment/slimfaas-" + component
		if component == "queue" {
			workload = "statefulset/slimfaas-queue"
		}
		runUnderLoad("upgrade of "+workload, func(t *testing.T) {
			kubectl(t, "set", "image", "-n", namespace, workload, component+"="+upgradedImage("slimfaas/"+component))
			waitForRollout(t, workload)
		})
	}
}

// killPodUnderLoad kills a pod's container. Calls that are in flight or sent before the process has exited
// may have been routed to it, so they are allowed to fail.
func killPodUnderLoad(t *testing.T, l *backgroundLoad, pod string) {
	t.Helper()
	pid, err := podPID(t, pod)
	if err != nil {
		killPod(t, pod) // on an external cluster this deletes the pod
		return
	}
	pidfd, err := openPidfd(pid)
	if err != nil {
		t.Fatalf("watch the process %d: %v", pid, err)
	}
	defer unix.Close(pidfd) // nothing was written to it
	inFlight, before := l.inFlight.Load(), l.syncSent.Load()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	// The pidfd becomes readable when the last thread has exited, which closes the connections.
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, 5000)
		if errors.Is(err, unix.EINTR) {
			continue // interrupted by a Go runtime signal
		}
		if n != 1 {
			t.Fatalf("the killed process %d does not end: %v", pid, err)
		}
		break
	}
	l.overlappedKill.Add(inFlight + l.syncSent.Load() - before)
}

// rollOutRepeatedly performs n rollouts of a function, alternating between two image tags.
func rollOutRepeatedly(t *testing.T, function string, n int) {
	t.Helper()
	for i := range n {
		image := "slimfaas/demo-function:dev"
		if i%2 == 0 {
			image = upgradedImage("slimfaas/demo-function")
		}
		kubectl(t, "set", "image", "-n", namespace, "deployment/"+function, "demo="+image)
		waitForRollout(t, "deployment/"+function)
	}
}

func waitForRollout(t *testing.T, description string) {
	t.Helper()
	if _, err := tryKubectl(context.WithoutCancel(t.Context()), "", "rollout", "status", "-n", namespace, description,
		"--timeout=300s"); err != nil {
		dumpDiagnostics(t)
		t.Fatal(err)
	}
}

// restartCount returns how often a pod's container has restarted, or -1 if it has no status yet.
func restartCount(t *testing.T, pod string) int {
	t.Helper()
	n, err := strconv.Atoi(kubectl(t, "get", "pod", pod, "-n", namespace, "-o",
		"jsonpath={.status.containerStatuses[0].restartCount}"))
	if err != nil {
		return -1
	}
	return n
}
