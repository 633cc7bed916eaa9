package helm

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	// outageDuration is longer than Kubernetes needs to notice a dead node.
	outageDuration = 65 * time.Second
	callInterval   = 100 * time.Millisecond
	callTimeout    = 5 * time.Second
	onControlPlane = "{kubernetes.io/hostname: node1}"
)

// coldStartTimes are the times into an outage at which a sleeping function is called.
var coldStartTimes = []time.Duration{0, 3 * time.Second, 10 * time.Second, 20 * time.Second}

// onePerWorker returns an affinity that puts the pods with a label on node2 and node3, one on each.
func onePerWorker(label string) string {
	return `{nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [
	  {key: kubernetes.io/hostname, operator: In, values: [node2, node3]}]}]}},
	  podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
	  {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {` + label + `}}}]}}`
}

// deadNodeTest has two copies of the application: one with routed Services, and one with plain ones.
type deadNodeTest struct {
	*operator
	routed, plain *application
}

// TestMultiNodeDeadNode makes each worker drop all packets in turn. Each has an edge, a scaler, a queue node, an nginx
// and a backend. New calls must stop failing within 10 s, or 25 s if the node had the leading scaler. Cold starts may
// be 10 s late, and no accepted call may be lost. Its scaler must notice the silent API server within 5 s.
//
// It runs Traefik, nginx, a backend and Redis in a chain, once with routed Services and once with plain ones. Each
// copy gets ten calls a second on new connections, with a timeout of 5 s, while a node is silent for 65 s.
func TestMultiNodeDeadNode(t *testing.T) {
	requireThreeNodes(t)
	d := &deadNodeTest{operator: newOperator(t)}
	for _, node := range []string{"node2", "node3"} {
		// Otherwise a connection that reuses the source port of a failed one follows it to the dead node.
		d.runOnNode(node, d.findBlock(servicesPage, "nf_conntrack_tcp_timeout_syn_sent"))
	}
	traefikURL := d.installTraefik(onControlPlane)
	d.installProduction(fmt.Sprintf(
		"{edge: {affinity: %s}, scaler: {affinity: %s}}",
		onePerWorker("app.kubernetes.io/component: edge"), onePerWorker("app.kubernetes.io/component: scaler")))
	for i := range coldStartTimes {
		d.writeFile("cold.yaml", strings.NewReplacer("hello", fmt.Sprint("cold", i),
			"      containers:", "      nodeSelector: "+onControlPlane+"\n      containers:").Replace(sleepingFunction))
		d.runShell("kubectl -n blog apply -f cold.yaml")
	}
	placement := fmt.Sprintf("frontend: {replicas: 2, podSpec: {affinity: %s}}, "+
		"backend: {replicas: 2, podSpec: {affinity: %s}}, redis: {podSpec: {nodeSelector: %s}}",
		onePerWorker("app: frontend"), onePerWorker("app: backend"), onControlPlane)
	d.routed = d.installApplication("shop", traefikURL, "{functions: true, routed: true, "+placement+"}")
	d.waitForOutput("kubectl -n blog get pods -o name", "")
	// The HorizontalPodAutoscaler adds the second edge up to 15 s after the installation.
	d.waitForOutput(kubectlSystem+"get deployment slimfaas-edge -o jsonpath={.status.readyReplicas}", "2")
	edge := d.edgeOn("node2", time.Minute)
	d.timeColdStart(edge, 0) // pulls the image
	usualColdStart := d.timeColdStart(edge, 1)
	t.Logf("figure a usual cold start takes %v", usualColdStart)
	t.Cleanup(func() { d.runShell("kubectl delete namespace plain --ignore-not-found --wait=false") })
	d.plain = d.installApplication("plain", traefikURL, "{"+placement+"}")

	leader := d.nodeOfLeadingScaler()
	standby := map[string]string{"node2": "node3", "node3": "node2"}[leader]
	d.loseNode(standby, leader, usualColdStart)
	d.loseNode(leader, standby, usualColdStart)
}

func (d *deadNodeTest) nodeOfLeadingScaler() string {
	holder := d.runShell(kubectlSystem + "get lease slimfaas-scaler -o jsonpath={.spec.holderIdentity}")
	if strings.HasPrefix(holder, d.podField("scaler", "node2", "metadata.name")) {
		return "node2"
	}
	return "node3"
}

func (d *deadNodeTest) podField(component, node, field string) string {
	return d.runShell(kubectlSystem + "get pods -l app.kubernetes.io/component=" + component +
		" --field-selector spec.nodeName=" + node + " -o jsonpath={.items[0]." + field + "}")
}

func (d *deadNodeTest) edgeOn(node string, timeout time.Duration) *edgeClient {
	return &edgeClient{
		url:    "http://" + d.podField("edge", node, "status.podIP") + ":5000",
		client: &http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}},
	}
}

func (d *deadNodeTest) timeColdStart(edge *edgeClient, function int) time.Duration {
	startedAt := time.Now()
	if _, err := edge.call(http.MethodGet, fmt.Sprintf("/function/cold%d.blog/", function), apiKey, http.StatusOK); err != nil {
		d.t.Errorf("cold start: %v", err)
	}
	return time.Since(startedAt).Round(100 * time.Millisecond)
}

// runOnNode runs a script without single quotes in the network namespace of a worker.
func (d *deadNodeTest) runOnNode(node, script string) {
	d.runShell(fmt.Sprintf(`read pid _ <"$E2E_CLUSTER_DIR/pid/%s"
		nsenter -n -t $pid sh -ec '%s'`, node, script))
}

// dropPackets cuts a node off. Its processes keep running, and nothing tells its peers.
func (d *deadNodeTest) dropPackets(node string) (restore func()) {
	change := func(action string) {
		d.runOnNode(node, fmt.Sprintf(`iptables -w -t raw %[1]s PREROUTING -i eth0 -j DROP
			iptables -w -t mangle %[1]s POSTROUTING -o eth0 -j DROP`, action))
	}
	change("-I")
	return sync.OnceFunc(func() { change("-D") })
}

// apiConnectionsCommand returns a command that lists the connections from a node's scaler to the API server.
func (d *deadNodeTest) apiConnectionsCommand(node string) string {
	_, container, _ := strings.Cut(d.podField("scaler", node, "status.containerStatuses[0].containerID"), "//")
	pid := d.runShell("grep -ls " + container + " /proc/[0-9]*/cgroup | cut -d/ -f3")
	return "nsenter -n -t " + pid + " ss -Htn state established dport = :443"
}

func (d *deadNodeTest) waitUntilHealthy() {
	d.runShell("kubectl wait --for=condition=Ready nodes --all --timeout=2m")
	for _, namespace := range []string{"shop", "plain"} {
		d.waitForOutput("kubectl -n "+namespace+" get deployments -o jsonpath={.items[*].status.readyReplicas}", "2 2 1")
	}
	d.waitForOutput("kubectl -n shop get endpointslices -o jsonpath={.items[*].endpoints[1].conditions.ready}", "true true true")
	d.waitForQueue(3)
	d.waitForOutput("kubectl -n blog get pods -o name", "")
}

func (d *deadNodeTest) loseNode(dead, healthy string, usualColdStart time.Duration) {
	t := d.t
	d.waitUntilHealthy()
	hasLeader := d.nodeOfLeadingScaler() == dead
	healthyEdge := d.edgeOn(healthy, time.Minute)
	apiConnections := d.apiConnectionsCommand(dead)
	if d.runShell(apiConnections) == "" {
		t.Fatal("found no connection to the API server")
	}
	var accepted sync.Map // IDs of async calls
	enqueueAt := func(edge *edgeClient) func() error {
		return func() error {
			header, err := edge.call(http.MethodPost, "/async-function/frontend.shop/", apiKey, http.StatusAccepted)
			if err == nil {
				accepted.Store(header.Get("SlimFaas-Element-Id"), nil)
			}
			return err
		}
	}
	dyingEdge := d.edgeOn(dead, callTimeout)
	lostAt := time.Now().Add(3 * time.Second)
	var calls sync.WaitGroup
	defer calls.Wait()
	var routed, plain, async outageResult
	calls.Go(func() { routed = callThroughOutage(lostAt, func() error { return d.routed.call(callTimeout) }) })
	calls.Go(func() { plain = callThroughOutage(lostAt, func() error { return d.plain.call(callTimeout) }) })
	calls.Go(func() { async = callThroughOutage(lostAt, enqueueAt(healthyEdge)) })
	calls.Go(func() { callThroughOutage(lostAt, enqueueAt(dyingEdge)) })
	<-time.After(time.Until(lostAt))
	restore := d.dropPackets(dead)
	defer restore()
	coldStarts := make([]time.Duration, len(coldStartTimes))
	for i, delay := range coldStartTimes {
		calls.Go(func() {
			<-time.After(delay)
			coldStarts[i] = d.timeColdStart(healthyEdge, i)
			if coldStarts[i] > usualColdStart+10*time.Second {
				t.Errorf("a cold start %v after the loss took %v", delay, coldStarts[i])
			}
		})
	}
	<-time.After(5 * time.Second)
	if open := d.runShell(apiConnections); open != "" {
		t.Errorf("the scaler on %s has not noticed that the API server is silent: %s", dead, open)
	}
	calls.Wait()
	restore()

	t.Logf("figure %s lost (leading scaler: %v)\nrouted: %v\nplain: %v\nasync: %v\ncold starts: %v",
		dead, hasLeader, routed, plain, async, coldStarts)
	limit := 10 * time.Second
	if hasLeader {
		limit = 25 * time.Second
	}
	if max(routed.lastFailure, async.lastFailure) > limit {
		t.Errorf("new calls failed for more than %v", limit)
	}
	d.checkDelivered(healthyEdge, &accepted)
}

func (d *deadNodeTest) checkDelivered(edge *edgeClient, accepted *sync.Map) {
	count := 0
	for id := range accepted.Range {
		d.waitFor("an accepted call succeeds", func() error {
			_, body, err := edge.fetch(http.MethodGet, fmt.Sprint("/async-calls/", id), apiKey, http.StatusOK)
			if err == nil && !strings.Contains(string(body), `"Succeeded"`) {
				err = fmt.Errorf("%w: %s", errUnexpectedResponse, body)
			}
			return err
		})
		count++
	}
	d.t.Logf("figure all %d accepted async calls succeeded", count)
}

// outageResult counts the calls of one outage.
type outageResult struct {
	total, failed int
	lastFailure   time.Duration // from the loss to the start of the last call that failed
	lastErr       error
}

func (r outageResult) String() string {
	return fmt.Sprintf("%d of %d failed, the last after %.1f s (%v)", r.failed, r.total, r.lastFailure.Seconds(), r.lastErr)
}

// callThroughOutage starts calls at a fixed rate, from now until the outage ends.
func callThroughOutage(lostAt time.Time, call func() error) (result outageResult) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	for tick := time.Tick(callInterval); time.Since(lostAt) < outageDuration; <-tick {
		result.total++
		calls.Go(func() {
			sinceLoss := time.Since(lostAt)
			err := call()
			if err == nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			result.failed++
			if sinceLoss > result.lastFailure {
				result.lastFailure = sinceLoss
				result.lastErr = err
			}
		})
	}
	calls.Wait()
	return result
}
