package e2e

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// late is a function whose /health is good from the start, and whose routes come up two seconds later. probes are lines of its container.
func late(name, annotation, probes string) string {
	manifest := fn("Deployment", name, "TimeoutSecondBeforeSetReplicasMin", "1", "ProbeEarly", annotation)
	container, _, _ := strings.Cut(manifest, "          readinessProbe:")
	return container + "          env: [{name: ROUTES_DELAY_MS, value: \"2000\"}]\n" + probes
}

// TestColdCalls: pods may be well before their routes are up. Whoever says so in the pod's probes loses no call that wakes it.
func TestColdCalls(t *testing.T) {
	needsCluster(t)
	if !full() {
		t.Skip("runs with make e2e-kube-full")
	}
	installed(t)
	const rounds = 17
	const health = "httpGet: {path: /health, port: 8080}"
	apply(t, late("delayed", "false", "          readinessProbe: {"+health+", initialDelaySeconds: 4, periodSeconds: 1}\n")+
		late("counted", "true", "          readinessProbe: {"+health+", successThreshold: 5, periodSeconds: 1}\n")+
		late("started", "true", "          readinessProbe: {"+health+"}\n          startupProbe: {httpGet: {path: /hello/x, port: 8080}, periodSeconds: 1, failureThreshold: 60}\n"))
	var callers sync.WaitGroup
	for _, name := range []string{"delayed", "counted", "started"} {
		t.Cleanup(func() { kubectl(t, "delete", "deployment", "-n", namespace, "--wait=false", name) })
		callers.Go(func() {
			for round := range rounds {
				eventually(t, time.Minute, name+" sleeps", func() error {
					if status, body, _, err := do(http.MethodGet, "/status-function/"+name, nil, ""); err != nil || status != 200 || !strings.Contains(body, `"NumberRequested":0`) {
						return fmt.Errorf("%d %s, %w", status, body, err)
					}
					return nil
				})
				if err := get("/function/" + name + "/hello/x"); err != nil {
					t.Errorf("round %d: %v", round, err)
				}
			}
		})
	}
	callers.Wait()
}

// TestSlowStart: a pod whose init container takes longer than the function may idle is started once, for a caller who comes again when
// Retry-After says.
func TestSlowStart(t *testing.T) {
	needsCluster(t)
	if !full() {
		t.Skip("runs with make e2e-kube-full")
	}
	installed(t)
	const slow = 12
	apply(t, fn("Deployment", "prepared", "TimeoutSecondBeforeSetReplicasMin", "3")+fmt.Sprintf(`      initContainers:
        - {name: prepare, image: "slimfaas/demo-function:dev", args: [sleep, %ds]}
`, slow))
	t.Cleanup(func() { kubectl(t, "delete", "deployment", "-n", namespace, "--wait=false", "prepared") })
	began := time.Now()
	for {
		status, body, head, err := do(http.MethodGet, "/function/prepared/hello/x", http.Header{"Prefer": {"wait=1"}}, "")
		if err == nil && status == http.StatusOK {
			break
		}
		if time.Since(began) > 90*time.Second {
			explain(t)
			t.Fatalf("not answered in %v: %d %s, %v", time.Since(began), status, body, err)
		}
		again, _ := strconv.Atoi(head.Get("Retry-After"))
		time.Sleep(time.Duration(max(again, 1)) * time.Second) // as a client does that obeys Retry-After
	}
	answered := time.Now()
	if pods := strings.Fields(kubectl(t, "get", "pods", "-n", namespace, "-l", "app=prepared", "-o", "name")); len(pods) != 1 {
		t.Errorf("it took the pods %v", pods)
	}
	eventually(t, 30*time.Second, "it sleeps", func() error {
		if wanted, _ := replicas(t, "deployment", "prepared"); wanted > 0 {
			return errNotYet
		}
		return nil
	})
	t.Logf("figure slow start: answered after %v, put to sleep %v later", answered.Sub(began).Round(time.Second/10), time.Since(answered).Round(time.Second/10))
}

// TestAContainerThatEnds: the only container of a function ends under ten calls a second, and none of them is a 503. The first end of a
// container has no back-off of the kubelet's, so each end has a function of its own.
func TestAContainerThatEnds(t *testing.T) {
	needsCluster(t)
	if !full() {
		t.Skip("runs with make e2e-kube-full")
	}
	installed(t)
	const ends = 10
	calls, failed := 0, 0
	for i := range ends {
		name := fmt.Sprintf("ending%d", i)
		apply(t, fn("Deployment", name, "ReplicasMin", "1"))
		t.Cleanup(func() { kubectl(t, "delete", "deployment", "-n", namespace, "--wait=false", name) })
		eventually(t, time.Minute, name+" answers", func() error { return get("/function/" + name + "/hello/x") })
		rolledOut(t, "deployment/"+name)
		pod := kubectl(t, "get", "pods", "-n", namespace, "-l", "app="+name, "-o", "jsonpath={.items[0].metadata.name}")
		var callers sync.WaitGroup
		var mu sync.Mutex
		tenASecond := time.NewTicker(100 * time.Millisecond)
		for n := range 50 {
			<-tenASecond.C
			if n == 10 {
				kill(t, pod)
			}
			callers.Go(func() {
				status, body, _, err := do(http.MethodGet, "/function/"+name+"/hello/x", nil, "")
				mu.Lock()
				defer mu.Unlock()
				calls++
				if err != nil || status == http.StatusServiceUnavailable {
					failed++
					t.Errorf("end %d, call %d: %d %s, %v", i, n, status, body, err)
				}
			})
		}
		tenASecond.Stop()
		callers.Wait()
	}
	t.Logf("figure ends of containers: %d of %d calls failed over %d ends", failed, calls, ends)
}

// TestADatabaseOutlivesItsApplication: an application and the database it depends on sleep and wake, and the database has a pod for as long as
// the application has one, though its own idle time is the shorter one.
func TestADatabaseOutlivesItsApplication(t *testing.T) {
	needsCluster(t)
	t.Parallel()
	installed(t)
	rounds := 1
	if full() {
		rounds = 10
	}
	apply(t, fn("Deployment", "ledger", "TimeoutSecondBeforeSetReplicasMin", "1")+
		fn("Deployment", "office", "TimeoutSecondBeforeSetReplicasMin", "3", "DependsOn", "ledger"))
	t.Cleanup(func() { kubectl(t, "delete", "deployment", "-n", namespace, "--wait=false", "office", "ledger") })
	eventually(t, time.Minute, "the application answers", func() error { return get("/function/office/hello/x") })
	for round := range rounds {
		if err := get("/function/office/hello/x"); err != nil {
			t.Errorf("round %d: %v", round, err)
		}
		eventually(t, time.Minute, "both sleep", func() error {
			// Of the application every pod whose container runs counts, of the database those that are not told to end.
			pods := kubectl(t, "get", "pods", "-n", namespace, "-l", "app in (office, ledger)", "-o",
				`jsonpath={range .items[*]}{.metadata.labels.app} until={.metadata.deletionTimestamp} runs={.status.containerStatuses[0].state.running.startedAt}{"\n"}{end}`)
			lives, kept := false, false
			for pod := range strings.Lines(pods) {
				lives = lives || strings.HasPrefix(pod, "office") && !strings.HasSuffix(pod, "runs=\n")
				kept = kept || strings.HasPrefix(pod, "ledger until= ")
			}
			if lives && !kept {
				t.Errorf("round %d: the database ends before its application:\n%s", round, pods)
				return nil
			}
			if pods != "" {
				return fmt.Errorf("%w: %s", errNotYet, pods)
			}
			return nil
		})
	}
}
