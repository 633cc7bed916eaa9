package helm

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	followersPage = "docs/guides/sleeping-namespaces.md"
	kubectlBlog   = "kubectl -n blog "
	edgeCommand   = kubectlSystem + "exec deploy/slimfaas-edge -- /edge "
	countsCommand = kubectlBlog + "get deployments,statefulsets -o " +
		`'jsonpath={range .items[*]}{.metadata.name}={.spec.replicas} {end}'`
)

// crashingFollower can be called, but exits at every start while its ConfigMap has the mode once.
const crashingFollower = `
apiVersion: v1
kind: ConfigMap
metadata: {name: broken}
data: {MODE: once}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: broken}
spec:
  selector: {matchLabels: {app: broken}}
  template:
    metadata: {labels: {app: broken}}
    spec:
      containers:
        - name: app
          image: slimfaas/tier:dev
          args: [$(MODE)]
          envFrom: [{configMapRef: {name: broken}}]
          readinessProbe: {tcpSocket: {port: 8080}}
---
apiVersion: v1
kind: Service
metadata: {name: broken}
spec: {selector: {app: broken}, ports: [{port: 8080}]}
`

// followedApplication is testdata/followers.yaml in the namespace blog.
type followedApplication struct {
	*operator
	edge   *edgeClient
	visits int
}

// installForFollowers installs the chart for all namespaces, and creates the namespace blog.
func installForFollowers(t *testing.T) *followedApplication {
	t.Helper()
	op, edge := installDefaults(t,
		`{watchNamespaces: ["*"], defaultNamespace: shop, queue: {replicas: 1}, edge: {replicas: 1}}`)
	op.runShell("kubectl create namespace blog")
	op.placeholders = strings.NewReplacer("staging", "blog", "15m", "3s")
	edge.client.Timeout = 3 * time.Minute
	return &followedApplication{operator: op, edge: edge}
}

// waitUntilAsleep waits until the namespace has no pod, and no workload is about to create one.
func (a *followedApplication) waitUntilAsleep() {
	a.t.Helper()
	a.waitForOutput(kubectlBlog+"get pods -o name; "+countsCommand+" | grep -o '[^ ]*=[1-9]' || true", "")
}

// visit requests one page, without a retry, and checks its data and the replica counts.
func (a *followedApplication) visit(wantCounts string) time.Duration {
	a.t.Helper()
	startedAt := time.Now()
	_, body, err := a.edge.fetch(http.MethodGet, "/function/frontend.blog/", "", http.StatusOK)
	elapsed := time.Since(startedAt)
	a.visits++
	if err != nil || string(body) != strconv.Itoa(a.visits) {
		a.t.Fatalf("page = %q, %v, want the count %d", body, err, a.visits)
	}
	if got := a.runShell(countsCommand); got != wantCounts {
		a.t.Fatalf("replica counts = %q, want %q", got, wantCounts)
	}
	return elapsed.Round(100 * time.Millisecond)
}

// leadingScaler returns the name of the leading scaler's pod.
func (op *operator) leadingScaler() string {
	op.t.Helper()
	holder := op.runShell(kubectlSystem + "get lease slimfaas-scaler -o jsonpath={.spec.holderIdentity}")
	return regexp.MustCompile(`^slimfaas-scaler-[a-z0-9]+-[a-z0-9]{5}`).FindString(holder)
}

// killLeaderOnceScaledDown sends SIGKILL to the leading scaler as soon as a Deployment of blog is at zero. It
// runs a command meanwhile.
func (op *operator) killLeaderOnceScaledDown(deployment, command string) {
	op.t.Helper()
	_, containerID, _ := strings.Cut(op.runShell(kubectlSystem+"get pod "+op.leadingScaler()+
		" -o 'jsonpath={.status.containerStatuses[0].containerID}'"), "://")
	files, _ := filepath.Glob("/proc/[0-9]*/cgroup") // the pattern is valid
	for _, file := range files {
		// A process that has exited since has no file.
		if cgroups, _ := os.ReadFile(file); containerID != "" && strings.Contains(string(cgroups), containerID) {
			op.runShell(command + " & " +
				kubectlBlog + "wait --for=jsonpath={.spec.replicas}=0 --timeout=2m deployment/" + deployment +
				"; kill -KILL " + filepath.Base(filepath.Dir(file)))
			return
		}
	}
	op.t.Fatalf("no process is in the leading scaler's container %q", containerID)
}

// TestHelmNamespaceSleepsAndReturns follows the guide with an application of which only the front end is annotated.
func TestHelmNamespaceSleepsAndReturns(t *testing.T) {
	const (
		awake          = "backend=2 consumer=1 frontend=1 unused=0 redis=1"
		followersAwake = "backend=2 consumer=1 frontend=0 unused=0 redis=1"
	)
	a := installForFollowers(t)
	apply := kubectlBlog + "apply -f " + a.testdata("followers.yaml")
	a.runShell(apply + "; " + kubectlBlog + "rollout status statefulset/redis --timeout=2m")
	a.runDocBlock(followersPage, "SlimFaas/SleepAll=true")
	a.waitForText(edgeCommand+"doctor || true", "it has no function that could wake it")
	if got := a.runShell(countsCommand); got != awake {
		t.Fatalf("replica counts without a function = %q, want %q", got, awake)
	}
	a.runDocBlock(followersPage, "SlimFaas/Function=true")

	cycles := 2
	if os.Getenv("SLIMFAAS_FULL") != "" && !testing.Short() {
		cycles = 20
	}
	var firstPages []time.Duration
	for range cycles {
		a.waitUntilAsleep()
		firstPages = append(firstPages, a.visit(awake))
	}
	t.Logf("figure first pages: %v", firstPages)

	t.Log("followers are listed, and have no route")
	a.waitUntilAsleep()
	a.waitForOutput(edgeCommand+"ls | grep -A4 ^FOLLOWER | awk '{print $1, $2, $3}'", "FOLLOWER STATE READY\n"+
		"redis.blog Asleep 0/1\nbackend.blog Asleep 0/2\nconsumer.blog Asleep 0/1\nunused.blog Stopped 0/0")
	a.waitForText(edgeCommand+"explain backend.blog", "backend.blog is a follower")
	if _, err := a.edge.call(http.MethodGet, "/function/backend.blog/", "", http.StatusNotFound); err != nil {
		t.Error(err)
	}

	t.Log("the scaler is killed during a scale-down")
	a.visit(awake)
	a.killLeaderOnceScaledDown("backend", "true")
	a.waitUntilAsleep()
	a.visit(awake)

	t.Log("deployments and a Job during the sleep")
	for _, command := range []string{
		kubectlBlog + "set env deployment/backend VERSION=2",
		apply,
		kubectlBlog + "create job migrate --image=slimfaas/demo-function:dev -- /demo-function sleep 5s",
	} {
		a.waitUntilAsleep()
		a.runShell(command)
		a.waitForOutput(countsCommand, followersAwake)
		a.runShell(kubectlBlog + "delete jobs --all")
		a.waitUntilAsleep()
		a.visit(awake)
	}

	t.Log("a follower crashes")
	a.writeFile("broken.yaml", crashingFollower)
	a.runShell(kubectlBlog + "apply -f broken.yaml; " +
		kubectlBlog + `annotate deployment frontend SlimFaas/Configuration='{"DefaultSync":{"HttpTimeout":80}}'`)
	const unreadyWarning = "broken.blog has no ready pod after a change"
	a.waitForText(edgeCommand+"doctor || true", unreadyWarning)
	a.runShell(kubectlSystem + "delete pods -l app.kubernetes.io/component=scaler")
	a.waitForText(edgeCommand+"doctor || true", unreadyWarning)
	setMode := kubectlBlog + `patch configmap broken -p '{"data": {"MODE": "%s"}}'; ` + kubectlBlog + "delete pods -l app=broken"
	a.runShell(fmt.Sprintf(setMode, "serve"))
	a.waitUntilAsleep()
	a.runShell(fmt.Sprintf(setMode, "once"))
	_, body, err := a.edge.fetch(http.MethodGet, "/function/frontend.blog/", "", http.StatusServiceUnavailable,
		"Prefer", "wait=3")
	if err != nil || strings.Contains(string(body), "broken") {
		t.Errorf("an external caller that gives up gets %q, %v, want 503 without a follower's name", body, err)
	}
	a.waitForText(edgeCommand+"explain frontend.blog", "follower broken.blog")
	t.Logf("figure page beside a crashing follower: %v", a.visit(strings.Replace(awake, " ", " broken=1 ", 1)))
	a.runShell(kubectlBlog + "delete -f broken.yaml")

	t.Log("every way out brings the followers back")
	a.waitUntilAsleep()
	a.runShell("kubectl annotate namespace blog SlimFaas/SleepAll-")
	a.waitForOutput(countsCommand, followersAwake)
	a.runShell("kubectl annotate namespace blog SlimFaas/SleepAll=true")
	for _, c := range []struct{ command, undo string }{
		{edgeCommand + "wake-all", edgeCommand + "wake-all --undo"},
		{"helm uninstall slimfaas -n slimfaas-system --timeout 3m", "true"},
	} {
		a.waitUntilAsleep()
		a.runShell(c.command)
		if got := a.runShell(countsCommand); got != awake {
			t.Errorf("replica counts after `%s` = %q, want %q", c.command, got, awake)
		}
		a.runShell(c.undo)
	}
}

// TestHelmDoctorExplainsFollowers has a conflict, a restored backup, and an operator that undoes the sleep.
func TestHelmDoctorExplainsFollowers(t *testing.T) {
	const doctor = edgeCommand + "doctor 2>&1 || true"
	a := installForFollowers(t)
	a.runShell(kubectlBlog + "apply --server-side -f " + a.testdata("followers.yaml"))
	a.runDocBlock(followersPage, "SlimFaas/SleepAll=true")
	a.runDocBlock(followersPage, "SlimFaas/Function=true")
	a.waitUntilAsleep()

	// A Service selects the backend, so its 0 counts only while it is awake.
	switchOff := "sed 's/replicas: 2/replicas: 0/' " + a.testdata("followers.yaml") + " | " +
		kubectlBlog + "apply --server-side -f -"
	a.runShell(switchOff + "; kubectl annotate --overwrite namespace blog SlimFaas/IdleTimeout=1h")
	a.visit("backend=2 consumer=1 frontend=1 unused=0 redis=1")
	if _, err := a.tryShell(switchOff); err == nil || !strings.Contains(err.Error(), `conflict with "slimfaas-scaler"`) {
		t.Errorf("the apply after the wake: %v, want a conflict", err)
	}
	a.runShell(switchOff + " --force-conflicts; kubectl annotate --overwrite namespace blog SlimFaas/IdleTimeout=3s")
	a.waitUntilAsleep()
	a.waitForOutput(edgeCommand+"ls | awk '/^backend.blog/ {print $2}'", "Stopped")

	a.runShell(kubectlBlog + "get deployments,statefulsets -o yaml >backup.yaml; " + kubectlBlog + "replace --force -f backup.yaml")
	a.waitForText(doctor, kubectlBlog+"scale statefulset/redis --replicas=1")
	a.runDocBlock(followersPage, "scale statefulset/redis")
	a.waitForOutput("("+doctor+") | grep followers-stopped || true", "")

	for range 3 {
		a.waitUntilAsleep()
		a.runShell(kubectlBlog + `patch statefulset redis --field-manager=redis-operator -p '{"spec": {"replicas": 1}}'`)
	}
	a.waitForText(doctor, "[follower-reset]")
	a.waitForText(doctor, `"redis-operator"`)

	// The garbage collector ignores an owner of an unknown kind.
	a.runShell(kubectlBlog + `patch statefulset redis -p '{"metadata": {"ownerReferences":
		[{"apiVersion": "example.com/v1", "kind": "Redis", "name": "cache", "uid": "1"}]}}'`)
	a.waitForText(edgeCommand+"explain redis.blog 2>&1 || true", "controlled by Redis cache")
}

// TestHelmFunctionThatNeedsItsDatabaseServesTheFirstCall has a front end that exits while Redis, which needs 40 s, is
// away.
func TestHelmFunctionThatNeedsItsDatabaseServesTheFirstCall(t *testing.T) {
	const awake = "backend=2 consumer=1 frontend=1 unused=0 redis=1"
	a := installForFollowers(t)
	a.runShell(kubectlBlog + "apply -f " + a.testdata("followers.yaml"))
	a.runDocBlock(followersPage, "SlimFaas/SleepAll=true")
	a.runDocBlock(followersPage, "SlimFaas/Function=true")
	addInitContainer := func(workload, container string) {
		a.runShell(kubectlBlog + "patch " + workload + ` -p 'spec: {template: {spec: {initContainers: [` + container + `]}}}'`)
	}
	addInitContainer("statefulset/redis", "{name: delay, image: slimfaas/demo-function:dev, args: [sleep, 40s]}")
	a.runShell(kubectlBlog + "rollout status statefulset/redis --timeout=3m")
	a.waitUntilAsleep()
	addInitContainer("deployment/frontend",
		`{name: connect, image: slimfaas/tier:dev, args: [once], env: [{name: REDIS, value: "redis:6379"}]}`)
	a.visits++ // the init container counts one
	t.Logf("figure first page of a function that exits: %v", a.visit(awake))
}

// simulatedFollower is a Deployment whose pods are never scheduled. Its argument is its name.
const simulatedFollower = `---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, labels: {simulated: "true"}}
spec:
  replicas: 0
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s, simulated: "true"}}
    spec:
      schedulingGates: [{name: example.com/simulated}]
      containers: [{name: app, image: slimfaas/tier:dev}]
`

// scalerFlowSchema makes the API server count the scalers' requests separately.
const scalerFlowSchema = `
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata: {name: scaler}
spec:
  matchingPrecedence: 5000
  priorityLevelConfiguration: {name: workload-low}
  rules:
    - subjects: [{kind: ServiceAccount, serviceAccount: {name: slimfaas-scaler, namespace: slimfaas-system}}]
      resourceRules:
        - {verbs: ["*"], apiGroups: ["", apps], resources: ["*"], namespaces: ["*"], clusterScope: true}
`

// TestHelmFollowersCostInProportionToTheirNumber counts the scaler's requests in one wake and sleep, apart from those
// for its Lease. It then kills the scaler in the middle of a scale-down.
func TestHelmFollowersCostInProportionToTheirNumber(t *testing.T) {
	// A wake and a sleep need a patch and an Event each, and two more requests if the patch meets a status update.
	const maxRequestsPerFollower, maxOtherRequests = 8, 30
	a := installForFollowers(t)
	a.writeFile("flowschema.yaml", scalerFlowSchema)
	a.runShell("kubectl apply -f flowschema.yaml; " + kubectlBlog + "apply -f hello.yaml")
	t.Cleanup(func() { a.runShell("kubectl delete -f flowschema.yaml") })
	a.runDocBlock(followersPage, "SlimFaas/SleepAll=true")
	wake := func() error {
		_, err := a.edge.call(http.MethodGet, "/function/hello.blog/hello/x", "", http.StatusOK)
		return err
	}
	a.waitFor("the function responds", wake)
	var wantCounts []string
	for _, count := range []int{20, 200} {
		// The first wake is that of kubectl, while nothing follows.
		a.runShell("kubectl annotate namespace blog SlimFaas/SleepAll-; " + kubectlBlog + "delete deployments -l simulated")
		var manifest strings.Builder
		wantCounts = nil
		for i := range count {
			fmt.Fprintf(&manifest, simulatedFollower, fmt.Sprintf("sim%03d", i))
			wantCounts = append(wantCounts, fmt.Sprintf("sim%03d=1", i))
		}
		a.writeFile("simulated.yaml", manifest.String())
		a.runShell(kubectlBlog + "create -f simulated.yaml")
		kubectlTime := a.timeUntilAllAreScaledUp(count, func() error {
			_, err := a.tryShell(kubectlBlog + "scale deployments -l simulated --replicas=1")
			return err
		})
		a.runShell("kubectl annotate namespace blog SlimFaas/SleepAll=true")
		a.runShell(a.markSimulatedReady(count))
		a.waitUntilAsleep()

		requestsBefore, passSecondsBefore := a.scalerCosts()
		wakeTime := a.timeUntilAllAreScaledUp(count, wake)
		a.runShell(a.markSimulatedReady(count))
		a.waitUntilAsleep()
		requestsAfter, passSecondsAfter := a.scalerCosts()
		requests := int(requestsAfter - requestsBefore)
		t.Logf("figure %d followers: the last is asked to start after %v (kubectl scale: %v); "+
			"a wake and a sleep take %d requests and %.3f s of passes",
			count, wakeTime, kubectlTime, requests, passSecondsAfter-passSecondsBefore)
		if limit := maxRequestsPerFollower*count + maxOtherRequests; requests < 2*count || requests > limit {
			t.Errorf("%d followers took %d requests, want %d to %d", count, requests, 2*count, limit)
		}
	}

	a.timeUntilAllAreScaledUp(len(wantCounts), wake)
	a.killLeaderOnceScaledDown("sim000", a.markSimulatedReady(len(wantCounts)))
	t.Logf("figure followers at zero when the scaler died: %d", strings.Count(a.runShell(countsCommand), "=0")-1)
	a.waitUntilAsleep()
	a.timeUntilAllAreScaledUp(len(wantCounts), wake)
	if got, want := a.runShell(countsCommand+" -l simulated"), strings.Join(wantCounts, " "); got != want {
		t.Errorf("replica counts = %q, want %q", got, want)
	}
}

// markSimulatedReady waits for the pods of the simulated followers, and returns the command that makes them ready.
// Until then, they delay the sleep.
func (op *operator) markSimulatedReady(count int) (command string) {
	op.t.Helper()
	op.waitForOutput(kubectlBlog+"get pods -l simulated -o name | wc -l", strconv.Itoa(count))
	return kubectlBlog + "get pods -l simulated -o json | kubectl patch -f - --subresource=status --type=merge -p " +
		`'status: {podIP: 192.0.2.1, conditions: [{type: Ready, status: "True"}]}'`
}

// scalerCosts returns how many requests the API server has counted for scalerFlowSchema, and the total duration of the
// leader's reconcile passes.
func (op *operator) scalerCosts() (requests, passSeconds float64) {
	op.t.Helper()
	metric := func(path, name string) float64 {
		value, err := strconv.ParseFloat(op.runShell(
			"kubectl get --raw "+path+" | awk '/^"+name+"/ {sum += $NF} END {printf \"%f\", sum}'"), 64)
		if err != nil {
			op.t.Fatal(err)
		}
		return value
	}
	return metric("/metrics", `apiserver_flowcontrol_dispatched_requests_total.flow_schema="scaler"`),
		metric("/api/v1/namespaces/slimfaas-system/pods/"+op.leadingScaler()+":9090/proxy/metrics",
			"slimfaas_scaler_pass_seconds_sum")
}

// timeUntilAllAreScaledUp calls start, and returns how long it then takes until a watch has shown each simulated
// follower with replicas.
func (op *operator) timeUntilAllAreScaledUp(count int, start func() error) time.Duration {
	op.t.Helper()
	ctx, cancel := context.WithTimeout(op.t.Context(), 3*time.Minute)
	watch := exec.CommandContext(ctx, "kubectl", "--kubeconfig", os.Getenv("KUBECONFIG_E2E"), "-n", "blog", "get",
		"deployments", "-l", "simulated", "--watch", "-o", `jsonpath={.metadata.name} {.spec.replicas}{"\n"}`)
	out, err := watch.StdoutPipe()
	if err == nil {
		err = watch.Start()
	}
	defer func() {
		cancel()
		_ = watch.Wait() // it was killed
	}()
	if err != nil {
		op.t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for range count { // the first listing
		lines.Scan()
	}
	startedAt, result := time.Now(), make(chan error, 1)
	go func() { result <- start() }()
	scaledUp := map[string]bool{}
	for len(scaledUp) < count && lines.Scan() {
		if name, replicas, _ := strings.Cut(lines.Text(), " "); replicas != "0" {
			scaledUp[name] = true
		}
	}
	elapsed := time.Since(startedAt)
	if err := <-result; err != nil || len(scaledUp) < count {
		op.t.Fatalf("%d followers were scaled up (%v), want %d", len(scaledUp), err, count)
	}
	return elapsed.Round(10 * time.Millisecond)
}
