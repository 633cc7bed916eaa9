package helm

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// The states of a namespace at a deployment.
const (
	withoutSleepAll = "without SleepAll"
	duringSleep     = "during the sleep"
	duringWake      = "during a wake"
)

// release is a version of testdata/release.
type release struct {
	name, values string
	timeout      string // for which the tool waits; a broken release gets several times what a sleep takes
}

var firstRelease = release{name: "first", values: "version=1", timeout: "4m"}

// deployTool is one way to deploy. Argo CD and Flux are imitated with kubectl, as they work with the guide's recipes.
type deployTool struct {
	name string
	// applyFlags are those of kubectl apply. They are empty for Helm.
	applyFlags string
	// copiesCounts means that the tool reads all live counts first, and applies those instead of the release's.
	copiesCounts bool
	// skipsUnchanged means that it applies only the objects that have changed.
	skipsUnchanged bool
}

// deployedNamespace is testdata/release in a namespace of its own.
type deployedNamespace struct {
	operator
	edge *edgeClient
	tool deployTool
	name string
}

// deployResult is what a team sees of a deployment.
type deployResult struct {
	hasSucceeded bool
	followers    string // the version and count of each after the next request, and after the rollback of a failure
}

// TestHelm4DeploysToSleepingNamespace compares each deployment with the same one in a namespace without SleepAll.
func TestHelm4DeploysToSleepingNamespace(t *testing.T) {
	const maxNamespaces = 5
	op := newHelm4Operator(t)
	op.editValues(`{tag: dev, watchNamespaces: ["*"], edge: {replicas: 1}}`)
	op.runShell("helm install slimfaas deploy/helm/slimfaas -n slimfaas-system -f my-values.yaml --wait --timeout 4m")
	edge := &edgeClient{
		url:    "http://" + op.runShell(kubectlSystem+"get service slimfaas -o jsonpath={.spec.clusterIP}") + ":5000",
		client: &http.Client{Timeout: 3 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true}},
	}
	slots := make(chan struct{}, maxNamespaces)
	var cases sync.WaitGroup
	defer cases.Wait()
	for _, tool := range []deployTool{
		{name: "helm"},
		{name: "client", applyFlags: "--server-side=false"},
		{name: "server", applyFlags: "--server-side"},
		{name: "argo", applyFlags: "--field-manager=argocd-controller", copiesCounts: true},
		{
			name:           "flux",
			applyFlags:     "--server-side --force-conflicts --field-manager=kustomize-controller",
			copiesCounts:   true,
			skipsUnchanged: true,
		},
	} {
		for _, r := range []release{
			{name: "good", values: "version=2", timeout: "4m"},
			{name: "broken", values: "isBroken=true", timeout: "45s"},
			{name: "off", values: "version=2,replicas.worker=0", timeout: "4m"},
		} {
			slots <- struct{}{}
			cases.Go(func() {
				defer func() { <-slots }()
				t.Run(tool.name+"-"+r.name, func(t *testing.T) {
					var want deployResult
					for i, state := range []string{withoutSleepAll, duringSleep, duringWake} {
						n := &deployedNamespace{operator: *op, edge: edge, tool: tool, name: fmt.Sprint(tool.name, "-", r.name, i)}
						n.t = t
						got := n.deployIn(state, r)
						t.Logf("figure %s, %s release, %s: %+v", tool.name, r.name, state, got)
						if state == withoutSleepAll {
							want = got
						}
						if got != want || got.hasSucceeded == (r.name == "broken") {
							t.Errorf("result %s = %+v, want %+v, and a failure only of a broken release", state, got, want)
						}
					}
				})
			})
		}
	}
}

func (n *deployedNamespace) kubectl(args string) string { return "kubectl -n " + n.name + " " + args }

// deployIn installs the first release, brings the namespace into a state, and deploys r.
func (n *deployedNamespace) deployIn(state string, r release) (result deployResult) {
	n.runShell("kubectl create namespace " + n.name + "; kubectl annotate namespace " + n.name + " SlimFaas/IdleTimeout=3s")
	defer n.runShell("kubectl delete namespace --wait=false " + n.name)
	if err := n.deploy(firstRelease, ""); err != nil {
		n.t.Fatal(err)
	}
	waitForSleep := func() {
		if state != withoutSleepAll {
			n.runShell(n.waitForCount("statefulset/db", 0) + n.kubectl("wait --timeout=3m --for=delete pod/db-0")) // it is last
		}
	}
	if state != withoutSleepAll {
		n.runShell("kubectl annotate namespace " + n.name + " SlimFaas/SleepAll=true")
	}
	waitForSleep()

	copiedCounts := n.copyCounts()
	var visit sync.WaitGroup
	if state == duringWake {
		visit.Go(func() { _ = n.requestPage() }) // the deployment replaces the pods under it
		n.runShell(n.waitForCount("statefulset/db", 1) + n.waitForCount("deployment/worker", 1))
	}
	err := n.deploy(r, copiedCounts)
	visit.Wait()
	result.hasSucceeded = err == nil
	if err != nil {
		n.t.Logf("%s: %v", state, err)
	}
	if err != nil && n.tool.applyFlags != "" { // Helm rolls back by itself
		if err := n.deploy(firstRelease, n.copyCounts()); err != nil {
			n.t.Fatal(err)
		}
	}

	waitForSleep()
	n.waitFor("the page loads", n.requestPage) // kube-proxy may lag behind the new pods
	followers := strings.Fields(n.runShell(n.kubectl("get deployment/api deployment/worker statefulset/db -o " +
		`'jsonpath={range .items[*]}{.metadata.name}:v{.spec.template.metadata.labels.version}={.spec.replicas} {end}'`)))
	slices.Sort(followers)
	result.followers = strings.Join(followers, " ")
	return result
}

func (n *deployedNamespace) requestPage() error {
	_, err := n.edge.call(http.MethodGet, "/function/frontend."+n.name+"/", "", http.StatusOK)
	return err
}

func (n *deployedNamespace) waitForCount(workload string, count int) string {
	return n.kubectl(fmt.Sprintf("wait --timeout=3m --for=jsonpath={.spec.replicas}=%d %s; ", count, workload))
}

// copyCounts returns the live counts as Helm values, if the tool copies them.
func (n *deployedNamespace) copyCounts() string {
	if !n.tool.copiesCounts {
		return ""
	}
	return n.runShell(n.kubectl(
		`get deployments,statefulsets -o 'jsonpath={range .items[*]},replicas.{.metadata.name}={.spec.replicas}{end}'`))
}

// deploy deploys a release and waits for its rollout.
func (n *deployedNamespace) deploy(r release, copiedCounts string) error {
	_, err := n.tryShell(n.deployCommand(r, copiedCounts))
	return err
}

func (n *deployedNamespace) deployCommand(r release, copiedCounts string) string {
	chart := "app " + n.testdata("release") + " -n " + n.name + " --set " + r.values + copiedCounts
	if n.tool.applyFlags == "" {
		return "helm upgrade --install " + chart + " --rollback-on-failure --timeout " + r.timeout
	}
	apply := "helm template " + chart + " | " + n.kubectl("apply -f - "+n.tool.applyFlags)
	command := apply + "; "
	if copiedCounts != "" {
		// In the worst case, the database has woken before its turn. The tools keep watching the health afterwards.
		command = apply + " -l kind!=statefulset; " + n.waitForCount("statefulset/db", 1)
		if !n.tool.skipsUnchanged || strings.Contains(r.values, "version=2") {
			command += apply + " -l kind=statefulset; " + n.waitForCount("statefulset/db", 1)
		}
		command += n.waitForCount("deployment/api", 1)
	}
	return command + n.kubectl("rollout status --timeout="+r.timeout+" deployment/api deployment/worker statefulset/db")
}
