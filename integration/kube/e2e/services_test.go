package e2e

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/kube/cluster"
)

const (
	routingNamespace = "slimfaas-routing" // of the installation in testdata/services
	appNamespace     = "three-tier"
	ownSlicesLabel   = "endpointslice.kubernetes.io/managed-by=scaler.slimfaas.io"
)

var tiers = []string{"frontend", "backend", "redis"}

// TestExistingServicesWakeAnApplication runs a frontend, a backend and Redis with ordinary Services, and moves them
// behind SlimFaas as docs/guides/kubernetes-services.md describes. Each step builds on the previous one.
func TestExistingServicesWakeAnApplication(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	_ = componentPID(t, "apiserver") // skips the test on an external cluster
	redis, err := exec.LookPath("redis-server")
	if err != nil {
		t.Skip("needs redis-server on PATH")
	}
	if !isFullRun() {
		t.Parallel()
	}
	err = cluster.PushImage(t.Context(), "slimfaas/redis-server:dev", redis)
	if err != nil {
		t.Fatal(err)
	}
	app := installThreeTiers(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"the Services are moved", app.moveServices},
		{"one call wakes all tiers", app.wakeByOneCall},
		{"calls succeed while edges roll and the leader is killed", app.rollEdgesUnderLoad},
		{"only admitted callers reach Redis", app.callRedisFromOutside},
		{"a selector takes the Service back", app.restoreSelectors},
	} {
		if !t.Run(step.name, step.run) {
			logThreeTiers(t)
			return
		}
	}
}

// threeTiers is the running application.
type threeTiers struct{ callerURL string }

func inApp(t *testing.T, args ...string) string {
	t.Helper()
	return kubectl(t, append([]string{"-n", appNamespace}, args...)...)
}

func inRouting(t *testing.T, args ...string) string {
	t.Helper()
	return kubectl(t, append([]string{"-n", routingNamespace}, args...)...)
}

func logThreeTiers(t *testing.T) {
	t.Helper()
	t.Log(inApp(t, "get", "pods,endpointslices", "-o", "wide"), inRouting(t, "get", "pods", "-o", "wide"))
	logs, err := tryKubectl(t.Context(), "", "logs", "-n", routingNamespace, "--tail=30", "--prefix", "-l",
		"app.kubernetes.io/component in (edge,scaler)")
	t.Log(logs, err)
}

// installRouting installs testdata/services, which watches appNamespace. Only one test at a time can use it.
func installRouting(t *testing.T) {
	t.Helper()
	kubectl(t, "delete", "namespace", appNamespace, routingNamespace, "--ignore-not-found") // waits for an earlier cleanup
	kubectl(t, "create", "namespace", appNamespace)
	t.Cleanup(func() {
		// An edge that is left would delay the deletion of its namespace by half of its grace period.
		inRouting(t, "delete", "deployment,replicaset,statefulset,pod", "--all", "--now", "--wait=false")
		kubectl(t, "delete", "namespace", appNamespace, routingNamespace, "--wait=false")
	})
	// The scaler gets the same permissions in the application's namespace as in its own.
	rendered := kubectl(t, "kustomize", "testdata/services")
	for document := range strings.SplitSeq(rendered, "\n---\n") {
		if strings.Contains(document, "\nkind: Role\n") && strings.Contains(document, "\n  name: slimfaas-scaler\n") {
			rendered += "\n---\n" + strings.Replace(document, routingNamespace, appNamespace, 1)
		}
	}
	inApp(t, "create", "rolebinding", "slimfaas-scaler", "--role=slimfaas-scaler",
		"--serviceaccount="+routingNamespace+":slimfaas-scaler")
	_, err := tryKubectl(t.Context(), rendered, "apply", "-f", "-")
	if err != nil {
		t.Fatal(err)
	}
	inRouting(t, "rollout", "status", "deployment", "--timeout=300s")
}

func installThreeTiers(t *testing.T) *threeTiers {
	t.Helper()
	installRouting(t)
	inApp(t, "apply", "-f", "testdata/services/application.yaml")
	inApp(t, "wait", "--for=condition=Ready", "pod/caller", "--timeout=120s")
	app := &threeTiers{"http://" + inApp(t, "get", "pod", "caller", "-o", "jsonpath={.status.podIP}") + ":8080/"}
	eventually(t, time.Minute, "the application works without SlimFaas", app.call)
	return app
}

// call makes the caller's pod request http://frontend/.
func (a *threeTiers) call() error {
	response, err := client.Get(a.callerURL)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

// waitForExplanation waits until the explanation of a function contains text, or no longer does.
func waitForExplanation(t *testing.T, function, text string, want bool) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprintf("explain %s contains %q is %v", function, text, want), func() error {
		out, err := tryKubectl(t.Context(), "", "exec", "-n", routingNamespace, "deploy/slimfaas-edge", "--",
			"/edge", "explain", "--json", function)
		if err == nil && strings.Contains(out, text) != want {
			err = fmt.Errorf("%w: %s", errNotYet, out)
		}
		return err
	})
}

// routedPorts returns the edge port of each Service, once every Service lists exactly the given edges.
func routedPorts(t *testing.T, edges []string) map[string]string {
	t.Helper()
	ports := map[string]string{}
	eventually(t, time.Minute, "the slices list the edges", func() error {
		out := inApp(t, "get", "endpointslices", "-l", ownSlicesLabel, "-o", `jsonpath={range .items[*]}`+
			`{.metadata.ownerReferences[0].name} {.ports[0].port} {.endpoints[*].targetRef.name}{"\n"}{end}`)
		clear(ports)
		for line := range strings.Lines(out) {
			if fields := strings.Fields(line); len(fields) > 2 && slices.Equal(fields[2:], edges) {
				ports[fields[0]] = fields[1]
			}
		}
		if len(ports) != len(tiers) {
			return fmt.Errorf("want %v in: %s", edges, out)
		}
		return nil
	})
	return ports
}

// currentEdges returns the sorted names of the edges' pods that are not terminating.
func currentEdges(t *testing.T) []string {
	t.Helper()
	return strings.Fields(inRouting(t, "get", "pods", "-l", "app.kubernetes.io/component=edge,pod-template-hash", "-o",
		`go-template={{range .items}}{{if not .metadata.deletionTimestamp}}{{.metadata.name}} {{end}}{{end}}`))
}

func annotateTiers(t *testing.T, annotations ...string) {
	t.Helper()
	inApp(t, slices.Concat([]string{"annotate", "--overwrite", "deployment"}, tiers, annotations)...)
}

func waitUntilTiersSleep(t *testing.T) {
	t.Helper()
	annotateTiers(t, "SlimFaas/TimeoutSecondBeforeSetReplicasMin=1")
	eventually(t, 2*time.Minute, "all tiers are asleep", func() error {
		if pods := inApp(t, "get", "pods", "-l", "app", "-o", "name"); pods != "" {
			return fmt.Errorf("%w: %s", errNotYet, pods)
		}
		return nil
	})
	annotateTiers(t, "SlimFaas/TimeoutSecondBeforeSetReplicasMin=30")
}

func (a *threeTiers) moveServices(t *testing.T) {
	annotateTiers(t, "SlimFaas/Function=true", "SlimFaas/TimeoutSecondBeforeSetReplicasMin=600")
	inApp(t, "annotate", "deployment", "backend", "redis", "SlimFaas/DefaultVisibility=Private")
	inApp(t, "annotate", "deployment", "redis", "SlimFaas/TcpAllowFrom=namespace")
	waitForExplanation(t, "backend", "Service backend selects its pods", true)
	for _, tier := range tiers {
		inApp(t, "patch", "service", tier, "-p",
			`{"metadata":{"annotations":{"SlimFaas/TargetFunction":"`+tier+`"}},"spec":{"selector":null}}`)
	}
	binding := "create rolebinding slimfaas-services -n " + appNamespace + " --clusterrole=slimfaas-services " +
		"--serviceaccount=" + routingNamespace + ":slimfaas-scaler"
	waitForExplanation(t, "backend", "kubectl "+binding, true)
	waitForExplanation(t, "backend", "still leads directly to its pods", true)
	kubectl(t, strings.Fields(binding)...)
	routedPorts(t, currentEdges(t))

	for _, tier := range tiers {
		waitForExplanation(t, tier, "still leads directly to its pods", false)
		if err := a.call(); err != nil {
			t.Errorf("after moving %s: %v", tier, err)
		}
	}
	if left := inApp(t, "get", "endpoints", "-o", "name"); strings.Contains(left, "endpoints/") {
		t.Errorf("the scaler did not delete %s", left)
	}
	waitForExplanation(t, "backend", "bypass the edge", false)
}

func (a *threeTiers) wakeByOneCall(t *testing.T) {
	waitUntilTiersSleep(t)
	startedAt := time.Now()
	if err := a.call(); err != nil {
		t.Fatal(err)
	}
	t.Logf("figure three tiers: one call woke all after %v", time.Since(startedAt).Round(time.Millisecond))
}

func (a *threeTiers) rollEdgesUnderLoad(t *testing.T) {
	portsBefore := routedPorts(t, currentEdges(t))
	ctx, stop := context.WithCancel(t.Context())
	var calls sync.WaitGroup
	defer calls.Wait()
	defer stop()
	calls.Go(func() {
		ticker := time.NewTicker(time.Second / 5)
		defer ticker.Stop()
		count := 0
		for ; ctx.Err() == nil; <-ticker.C {
			count++
			calls.Go(func() {
				if err := a.call(); err != nil {
					t.Errorf("background call failed at %s: %v", time.Now().Format("15:04:05.000"), err)
				}
			})
		}
		t.Logf("figure three tiers: %d calls while edges rolled", count)
	})
	holder := func() string {
		return inRouting(t, "get", "lease", "slimfaas-scaler", "-o", "jsonpath={.spec.holderIdentity}")
	}
	for round, startedAt := 0, time.Now(); round == 0 || isFullRun() && time.Since(startedAt) < 3*time.Minute; round++ {
		// The edges roll while no scaler leads.
		oldEdges, oldHolder := currentEdges(t), holder()
		leader, _, _ := strings.Cut(oldHolder, "_")
		pid, err := podPIDInNamespace(t, routingNamespace, leader)
		if err == nil {
			err = syscall.Kill(pid, syscall.SIGKILL)
		}
		if err != nil {
			t.Fatal(err)
		}
		inRouting(t, "delete", "pod", leader, "--wait=false") // avoids the kubelet's crash-loop backoff
		inRouting(t, "rollout", "restart", "deployment/slimfaas-edge")
		inRouting(t, "rollout", "status", "deployment", "--timeout=300s")
		inRouting(t, append([]string{"wait", "--for=delete", "--timeout=120s", "pod"}, oldEdges...)...)
		eventually(t, time.Minute, "another scaler leads", func() error {
			if current := holder(); current == "" || current == oldHolder {
				return errNotYet
			}
			return nil
		})
		if ports := routedPorts(t, currentEdges(t)); !maps.Equal(ports, portsBefore) {
			t.Errorf("the edge ports changed from %v to %v", portsBefore, ports)
		}
	}
}

// callRedisFromOutside connects from the node, which is an external caller.
func (a *threeTiers) callRedisFromOutside(t *testing.T) {
	address := inApp(t, "get", "service", "redis", "-o", "jsonpath={.spec.clusterIP}")
	ping := func() string {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		out, err := exec.CommandContext(ctx, "redis-cli", "-h", address, "ping").CombinedOutput()
		return fmt.Sprint(strings.TrimSpace(string(out)), err)
	}
	if got := ping(); strings.Contains(got, "PONG") {
		t.Fatal("the Service admitted an external caller to a TCP port")
	}
	waitForExplanation(t, "redis", "is not an internal caller", true)
	inApp(t, "annotate", "--overwrite", "deployment", "redis", "SlimFaas/TcpAllowFrom=all")
	waitUntilTiersSleep(t)
	if got := ping(); !strings.HasPrefix(got, "PONG") {
		t.Errorf("the first connection to a sleeping Redis got %s", got)
	}
}

func (a *threeTiers) restoreSelectors(t *testing.T) {
	out := inRouting(t, "exec", "deploy/slimfaas-edge", "--", "/edge", "pre-uninstall")
	// The backend and Redis are private, so only the frontend is opened.
	listed := strings.Fields(inApp(t, "get", "endpointslices", "-o", "jsonpath={.items[*].endpoints[*].targetRef.name}"))
	if len(listed) != 1 || !strings.HasPrefix(listed[0], "frontend-") || strings.Count(out, "stays closed") != 2 {
		t.Errorf("the slices list %v after: %s", listed, out)
	}
	t.Log(out)
	for _, tier := range tiers {
		if want := "Service " + appNamespace + "/" + tier + " needs its selector back"; !strings.Contains(out, want) {
			t.Errorf("%q is not in %s", want, out)
		}
		inApp(t, "patch", "service", tier, "-p",
			`{"metadata":{"annotations":{"SlimFaas/TargetFunction":null}},"spec":{"selector":{"app":"`+tier+`"}}}`)
	}
	eventually(t, time.Minute, "the scaler's slices are gone", func() error {
		if left := inApp(t, "get", "endpointslices", "-l", "slimfaas.io/installation", "-o", "name"); left != "" {
			return fmt.Errorf("%w: %s", errNotYet, left)
		}
		return nil
	})
	eventually(t, time.Minute, "the application works without the edges", a.call)
}
