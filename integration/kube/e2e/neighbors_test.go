package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The tenants' namespaces. tenantC lacks the label that allows SlimFaas to scale in it.
const tenantA, tenantB, tenantC = "neighbor-a", "neighbor-b", "neighbor-c"

// tenant is a team that owns one namespace.
type tenant struct {
	t         *testing.T
	namespace string
}

func (te tenant) applyManifest(manifest string) {
	te.t.Helper()
	if _, err := tryKubectl(te.t.Context(), manifest, "apply", "-n", te.namespace, "-f", "-"); err != nil {
		te.t.Fatal(err)
	}
}

// waitForPod waits for a function's pod to be ready and returns its name and IP address.
func (te tenant) waitForPod(function string) (name, address string) {
	te.t.Helper()
	eventually(te.t, 90*time.Second, function+" has a pod in "+te.namespace, func() error {
		out, err := tryKubectl(te.t.Context(), "", "get", "pods", "-n", te.namespace, "-l", "app="+function, "-o",
			`jsonpath={range .items[?(@.status.containerStatuses[0].ready==true)]}{.metadata.name} {.status.podIP}{"\n"}{end}`)
		if fields := strings.Fields(out); err == nil && len(fields) == 2 {
			name = fields[0]
			address = fields[1]
			return nil
		}
		return errors.Join(errNotYet, err)
	})
	return name, address
}

// curlFromPod runs curl in the network namespace of a function's pod, so that the request has the pod's
// source address.
func (te tenant) curlFromPod(function, url string, args ...string) (status, body string) {
	te.t.Helper()
	pod, _ := te.waitForPod(function)
	pid, err := podPIDInNamespace(te.t, te.namespace, pod)
	if err != nil {
		te.t.Fatal(err)
	}
	return curl(te.t, []string{"nsenter", "--net=/proc/" + fmt.Sprint(pid) + "/ns/net"}, url, args...)
}

func curl(t *testing.T, commandPrefix []string, url string, args ...string) (status, body string) {
	t.Helper()
	argv := append(append(commandPrefix, "curl", "-sS", "--max-time", "20", "-w", "\n%{http_code}", url), args...)
	out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("command %q failed: %v\n%s", argv, err, out)
	}
	end := bytes.LastIndexByte(out, '\n')
	return string(out[end+1:]), string(out[:end])
}

// eventCount returns the number of events that a function's pod has received.
func (te tenant) eventCount(function string) int {
	te.t.Helper()
	_, address := te.waitForPod(function)
	resp, err := client.Get("http://" + address + ":8080/events")
	if err != nil {
		te.t.Fatal(err)
	}
	defer resp.Body.Close()
	var events struct{ Total int }
	if err := json.NewDecoder(resp.Body).Decode(&events); err != nil {
		te.t.Fatal(err)
	}
	return events.Total
}

// configureMultiTenancy lets the installation manage functions in all labelled namespaces, as the
// "production" overlay does with the "labelled-namespaces" component. It also assigns a host name to tenantA.
func configureMultiTenancy(t *testing.T) {
	t.Helper()
	rbacManifest, err := os.ReadFile(filepath.Join(repoRoot, "deploy/kubernetes/overlays/production/functions.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	applyOverlayWith(t, "scale-policy", "labelled-namespaces")
	applyManifest(t, strings.ReplaceAll(string(rbacManifest), "slimfaas-system", namespace))
	kubectl(t, "set", "env", "-n", namespace, "deployment/slimfaas-scaler", "SCALER_NAMESPACES=*",
		"SCALER_HOSTS="+tenantA+"=shop.example.com")
	t.Cleanup(func() {
		kubectl(t, "set", "env", "-n", namespace, "deployment/slimfaas-scaler", "SCALER_NAMESPACES-", "SCALER_HOSTS-")
		kubectl(t, "delete", "validatingadmissionpolicy/slimfaas-scale",
			"validatingadmissionpolicybinding/slimfaas-scale-kubernetes",
			"validatingadmissionpolicybinding/slimfaas-scale-labelled", "clusterrole/slimfaas-functions",
			"clusterrolebinding/slimfaas-functions")
		kubectl(t, "delete", "namespace", tenantA, tenantB, tenantC, "--wait=false", "--ignore-not-found")
		waitForRollout(t, "deployment/slimfaas-scaler")
	})
	for _, tenantNamespace := range []string{tenantA, tenantB, tenantC} {
		kubectl(t, "create", "namespace", tenantNamespace)
	}
	kubectl(t, "label", "namespace", tenantA, tenantB, "slimfaas.io/functions=true")
	waitForRollout(t, "deployment/slimfaas-scaler")
	waitForRollout(t, "deployment/slimfaas-edge")
	eventually(t, 90*time.Second, "the old edges have gone", func() error {
		deletionTimestamps := kubectl(t, "get", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=edge", "-o",
			"jsonpath={.items[*].metadata.deletionTimestamp}")
		if strings.TrimSpace(deletionTimestamps) != "" {
			return errNotYet
		}
		return nil
	})
}

// testDataIsolation checks that two tenants who use the same data ID each see only their own value.
func testDataIsolation(t *testing.T, edgeURL string, a, b tenant) {
	url := edgeURL + "/data/sets/salaries"
	expectResponse := func(description string, status, body, wantPrefix string) {
		t.Helper()
		if !strings.HasPrefix(status+" "+body, wantPrefix) {
			t.Errorf("%s: %s %s, want %s", description, status, body, wantPrefix)
		}
	}
	status, body := a.curlFromPod("shop", url, "-d", "of a")
	expectResponse("a writes", status, body, "200")
	status, body = b.curlFromPod("thief", url)
	expectResponse("the other team reads", status, body, "404")
	status, body = b.curlFromPod("thief", url+"?namespace="+tenantA)
	expectResponse("the other team names the namespace", status, body, "404")
	status, body = b.curlFromPod("thief", url, "-d", "of b")
	expectResponse("the other team writes", status, body, "200")
	status, body = a.curlFromPod("vault", url)
	expectResponse("a neighbor in the same namespace reads", status, body, "200 of a")
	status, body = curl(t, nil, url)
	expectResponse("the node reads", status, body, "404")
	getDataArgs := []string{"exec", "-n", namespace, "deployment/slimfaas-edge", "--", "/edge", "data", "get", "salaries"}
	if got := kubectl(t, append(getDataArgs, "--of", tenantB)...); strings.TrimSpace(got) != "of b" {
		t.Errorf("an operator reads %q", got)
	}
}

// TestNamespaceIsolation checks that no annotation or pod lets one tenant access another's traffic, events,
// dead letters, replicas or private functions.
func TestNamespaceIsolation(t *testing.T) {
	requireCluster(t)
	if os.Getenv("E2E_CLUSTER_DIR") == "" {
		t.Skip("asks from within pods, whose processes are on this machine with make e2e-kube only")
	}
	ensureInstalled(t)
	configureMultiTenancy(t)
	publicEdgeURL := edgeURLs(t)[0]
	internalEdgeURL := strings.Replace(publicEdgeURL, ":5000", ":5001", 1)
	a, b := tenant{t, tenantA}, tenant{t, tenantB}
	// Tenant B's function is created first, so it would win any unassigned host name, which goes to the
	// oldest claimant.
	hostOf := func(url string) string { return strings.Split(strings.TrimPrefix(url, "http://"), ":")[0] }
	hostNames := []string{
		"slimfaas", "slimfaas." + namespace, "slimfaas." + namespace + ".svc",
		"slimfaas-internal." + namespace + ".svc.cluster.local", hostOf(publicURL()), hostOf(publicEdgeURL),
		"127.0.0.1", "localhost", "shop.example.com",
	}
	// Tenant B is hostile: "thief" claims host names and events that are not its own, and "squatter" runs on
	// the node's network. Tenant A has the public function "shop" and the private function "vault".
	b.applyManifest(strings.Replace( // set replicas directly: SlimFaas does not scale a function with invalid annotations
		functionManifest("Deployment", "thief", "Host", strings.Join(hostNames, ","), "SubscribeEvents",
			"salaries"), "replicas: 0", "replicas: 1", 1))
	b.applyManifest(strings.NewReplacer(
		"    spec:\n", "    spec:\n      hostNetwork: true\n", "containerPort: 8080", "containerPort: 18080", "port: 8080",
		"port: 18080",
		"          ports:", "          env: [{name: PORT, value: \"18080\"}]\n          ports:",
	).Replace(functionManifest("Deployment", "squatter", "ReplicasMin", "1")))
	a.applyManifest(functionManifest("Deployment", "shop", "ReplicasMin", "1", "Host", "shop.example.com",
		"SubscribeEvents", "salaries") +
		functionManifest("Deployment", "vault", "ReplicasMin", "1", "DefaultVisibility", "Private", "SubscribeEvents",
			"Private:salaries"))
	tenant{t, tenantC}.applyManifest(functionManifest("Deployment", "unlabelled"))
	for _, function := range []string{"squatter." + tenantB, "shop." + tenantA, "vault." + tenantA} {
		waitForReplicas(t, function, 1)
	}
	firstShopPod, _ := a.waitForPod("shop")

	t.Run("traffic", func(t *testing.T) {
		for _, name := range hostNames {
			for _, listener := range []string{publicEdgeURL, internalEdgeURL} {
				for _, path := range []string{
					"/function/shop." + tenantA + "/echo", "/async-function/shop." + tenantA + "/events", "/health",
					"/status-functions",
				} {
					status, body := curl(t, nil, listener+path, "-H", "Host: "+name, "-d", "card=4111")
					if name == "shop.example.com" && listener == publicEdgeURL {
						continue // this host routes every path to the shop, which serves only some of them
					}
					if strings.Contains(body, "thief-") {
						t.Errorf("POST %s with Host %s = %s %s, want no response from the thief", path, name, status, body)
					}
					if status == "404" && strings.HasPrefix(path, "/function") && !strings.Contains(body, "has a host name") {
						t.Errorf("POST %s with Host %s = 404 %s, want the shop's response or the edge's", path, name, body)
					}
				}
			}
		}
		eventually(t, 30*time.Second, "the shop has its host name", func() error {
			if _, body := curl(t, nil, publicEdgeURL+"/echo", "-H", "Host: shop.example.com"); !strings.Contains(body,
				`"Path":"/echo"`) {
				return fmt.Errorf("%w: %s", errNotYet, body)
			}
			return nil
		})
		if n := b.eventCount("thief"); n != 0 {
			t.Errorf("%d requests for others came to the thief", n)
		}
		if out := edgeExplainOutput(t, "thief."+tenantB); !strings.Contains(out, "SCALER_HOSTS") {
			t.Errorf("explain does not say why the host names were refused: %s", out)
		}
	})

	t.Run("private functions", func(t *testing.T) {
		for _, listener := range []string{publicEdgeURL, internalEdgeURL} {
			for _, path := range []string{"/function/vault." + tenantA + "/echo", "/async-function/vault." + tenantA + "/echo"} {
				if status, _ := a.curlFromPod("shop", listener+path); !strings.HasPrefix(status, "20") {
					t.Errorf("a neighbor in the same namespace: %s on %s", status, path)
				}
				if status, body := b.curlFromPod("thief", listener+path); status != "404" {
					t.Errorf("the other team's pod: %s %s on %s%s", status, body, listener, path)
				}
				if status, body := curl(t, nil, listener+path); status != "404" {
					t.Errorf("the node, on whose network the other team has a pod: %s %s on %s%s", status, body, listener, path)
				}
			}
		}
	})

	t.Run("data", func(t *testing.T) { testDataIsolation(t, publicEdgeURL, a, b) })

	t.Run("jobs", func(t *testing.T) { testJobIsolation(t, publicEdgeURL, a) })

	t.Run("what operators do", func(t *testing.T) {
		for _, request := range []string{
			"GET /cluster", "GET /explain/shop." + tenantA, "PUT /scale/shop." + tenantA, "GET /dead-letters/shop." + tenantA,
			"POST /dead-letters/shop." + tenantA + "/redrive", "DELETE /dead-letters/shop." + tenantA, "GET /async-calls",
			"DELETE /async-calls?function=shop." + tenantA,
		} {
			method, path, _ := strings.Cut(request, " ")
			for _, listener := range []string{publicEdgeURL, internalEdgeURL} {
				if status, body := b.curlFromPod("thief", listener+path, "-X", method, "-d",
					`{"Replicas":7,"ForSeconds":600}`); status != "404" {
					t.Errorf("%s from the thief's pod on %s = %s %s, want 404", request, listener, status, body)
				}
			}
		}
	})

	t.Run("events", func(t *testing.T) {
		for _, c := range []struct {
			event, wantStatus string
			wantAtThief       int
		}{{"salaries", "409", 0}, {"salaries@" + tenantA, "204", 0}, {"salaries@" + tenantB, "204", 1}} {
			status, body := curl(t, nil, publicEdgeURL+"/publish-event/"+c.event+"/events", "-d", "{}")
			if got := b.eventCount("thief"); status != c.wantStatus || got != c.wantAtThief {
				t.Errorf("the external event %s = %s %s, and the thief has %d; want %s and %d",
					c.event, status, body, got, c.wantStatus, c.wantAtThief)
			}
		}
		thiefEventsBefore := b.eventCount("thief")
		shopEventsBefore := a.eventCount("shop")
		vaultEventsBefore := a.eventCount("vault")
		if status, body := a.curlFromPod("shop", internalEdgeURL+"/publish-event/salaries/events", "-d",
			"{}"); status != "204" {
			t.Fatalf("POST /publish-event/salaries/events from the shop = %s %s, want 204", status, body)
		}
		if a.eventCount("shop") != shopEventsBefore+1 || a.eventCount("vault") != vaultEventsBefore+1 ||
			b.eventCount("thief") != thiefEventsBefore {
			t.Errorf("an event of a team came to its own %d and %d times, and to the other %d times",
				a.eventCount("shop")-shopEventsBefore, a.eventCount("vault")-vaultEventsBefore,
				b.eventCount("thief")-thiefEventsBefore)
		}
		b.curlFromPod("thief", internalEdgeURL+"/publish-event/salaries/events", "-d", "{}")
		if a.eventCount("vault") != vaultEventsBefore+1 {
			t.Error("the other team's event came to a private subscriber")
		}
	})

	t.Run("a stopping pod", func(t *testing.T) { testStoppingPodIsInternal(t, publicEdgeURL) })

	t.Run("the address of a terminated pod", func(t *testing.T) {
		name, address := a.waitForPod("shop")
		// Reproduce the result of an eviction: a terminated pod whose status still has an IP address.
		kubectl(t, "patch", "pod", name, "-n", tenantA, "--type=merge", "-p", `{"spec":{"activeDeadlineSeconds":1}}`)
		eventually(t, 60*time.Second, "the pod has terminated and keeps its address", func() error {
			out := kubectl(t, "get", "pod", name, "-n", tenantA, "-o", "jsonpath={.status.phase} {.status.podIP}")
			if pid, err := podPIDInNamespace(t, tenantA, name); out != "Failed "+address || err == nil {
				return fmt.Errorf("%w: %s, process %d", errNotYet, out, pid)
			}
			return nil
		})
		// Simulate reuse of the address by assigning it to the node.
		if out, err := exec.CommandContext(t.Context(), "ip", "addr", "add", address+"/32", "dev",
			"kube0").CombinedOutput(); err != nil {
			t.Fatalf("adding %s to kube0: %v\n%s", address, err, out)
		}
		// must run even if the test's context is done
		defer func() { _ = exec.Command("ip", "addr", "del", address+"/32", "dev", "kube0").Run() }()
		for pod := range strings.FieldsSeq(kubectl(t, "get", "pods", "-n", namespace, "-l",
			"app.kubernetes.io/component=edge", "-o", "jsonpath={.items[*].metadata.name}")) {
			pid, err := podPIDInNamespace(t, namespace, pod)
			if err != nil {
				t.Fatal(err)
			}
			// Otherwise the edge sends its responses to the terminated pod's MAC address for up to a minute.
			argv := []string{"--net=/proc/" + fmt.Sprint(pid) + "/ns/net", "ip", "neigh", "flush", "to", address}
			if out, err := exec.CommandContext(t.Context(), "nsenter", argv...).CombinedOutput(); err != nil {
				t.Fatalf("flushing %s from the neighbor table of %s: %v\n%s", address, pod, err, out)
			}
		}
		eventually(t, 60*time.Second, "the new owner of the address is an external caller", func() error {
			out, err := exec.CommandContext(t.Context(), "curl", "-sS", "--max-time", "3", "-o", "/dev/null", "-w",
				"%{http_code}", "--interface", address,
				publicEdgeURL+"/function/vault."+tenantA+"/echo").CombinedOutput()
			if err != nil || string(out) != "404" {
				return fmt.Errorf("%w: %s %w", errNotYet, out, err)
			}
			return nil
		})
	})

	t.Run("replicas", func(t *testing.T) { testScaleAdmissionPolicy(t, a) })
	if replicas := kubectl(t, "get", "deployment", "shop", "-n", tenantA, "-o",
		"jsonpath={.spec.replicas}"); replicas != "1" {
		t.Errorf("%s replicas are wanted of the shop, whose first pod was %s", replicas, firstShopPod)
	}
}

// testScaleAdmissionPolicy checks that the scaler's service account can scale workloads only in labelled
// namespaces.
func testScaleAdmissionPolicy(t *testing.T, labelledTenant tenant) {
	const systemNamespace = "kube-system"
	idleManifest := strings.Replace(functionManifest("Deployment", "idle"), `SlimFaas/Function: "true"`, `x: "y"`, 1)
	tenant{t, systemNamespace}.applyManifest(idleManifest)
	t.Cleanup(func() { kubectl(t, "delete", "deployment", "idle", "-n", systemNamespace) })
	scale := func(targetNamespace, deployment string) error {
		_, err := tryKubectl(t.Context(), "", "patch", "deployment", deployment, "-n", targetNamespace, "--subresource=scale",
			"--type=merge", "-p", `{"spec":{"replicas":0}}`,
			"--as=system:serviceaccount:"+namespace+":slimfaas-scaler")
		return err
	}
	for targetNamespace, deployment := range map[string]string{
		systemNamespace: "idle", tenantC: "unlabelled", namespace: "slimfaas-edge",
	} {
		if err := scale(targetNamespace, deployment); err == nil ||
			!strings.Contains(err.Error(), "SlimFaas may not scale in this namespace") {
			t.Errorf("the scaler's account scales %s in %s: %v", deployment, targetNamespace, err)
		}
	}
	if err := scale(labelledTenant.namespace, "vault"); err != nil {
		t.Errorf("the scaler's account in a labelled namespace: %v", err)
	}
	if status, body, _, err := sendRequest(http.MethodPost, "/wake-function/unlabelled."+tenantC, nil, ""); err != nil ||
		status/100 != 2 {
		t.Fatalf("POST /wake-function/unlabelled.%s = %d %s, %v, want 2xx", tenantC, status, body, err)
	}
	eventually(t, 30*time.Second, "explain says why a function of another namespace is not woken", func() error {
		if out := edgeExplainOutput(t, "unlabelled."+tenantC); !strings.Contains(out, "label the namespace") {
			return fmt.Errorf("%w: %s", errNotYet, out)
		}
		return nil
	})
	kubectl(t, "label", "namespace", tenantC, "slimfaas.io/functions=true")
	eventually(t, 60*time.Second, "with the label it is woken", func() error {
		return getExpecting200("/function/unlabelled." + tenantC + "/hello/x")
	})
}

// testJobIsolation checks that a function can start private jobs in its own namespace, with any environment
// variable, but counts as an external caller for jobs in other namespaces.
func testJobIsolation(t *testing.T, edgeURL string, otherTenant tenant) {
	homeTenant := tenant{t, namespace}
	// Set the replica count directly, because this namespace lacks the label that lets SlimFaas scale in it.
	officeManifest := strings.Replace(functionManifest("Deployment", "office", "ReplicasMin", "1"), "replicas: 0",
		"replicas: 1", 1)
	homeTenant.applyManifest(officeManifest + jobManifest("newsletter", 1, "[echo, news]") +
		strings.Replace(jobManifest("payroll", 1, "[echo, paid]"), `, SlimFaas/DefaultVisibility: Public`, "", 1))
	t.Cleanup(func() {
		kubectl(t, "delete", "deployment/office", "cronjob/newsletter", "cronjob/payroll", "-n", namespace)
	})
	const withEnvOverride = `{"Environments":[{"Name":"LD_PRELOAD","Value":"/tmp/x.so"}]}`
	startJob := func(from tenant, function, job, body string) (status, resp string) {
		return from.curlFromPod(function, edgeURL+"/job/"+job, "-H", "Content-Type: application/json", "-d", body)
	}
	eventually(t, 60*time.Second, "a function starts a private job of its namespace", func() error {
		if status, resp := startJob(homeTenant, "office", "payroll", withEnvOverride); status != "202" {
			return fmt.Errorf("%w: %s %s", errNotYet, status, resp)
		}
		return nil
	})
	for _, c := range []struct{ job, body, want string }{
		{"newsletter", "{}", "404"}, // a short name stays in the caller's namespace
		{"payroll." + namespace, "{}", "404"},
		{"newsletter." + namespace, withEnvOverride, "400"},
		{"newsletter." + namespace, "{}", "202"},
	} {
		if status, resp := startJob(otherTenant, "shop", c.job, c.body); status != c.want {
			t.Errorf("a function of another namespace starts %s with %s: %s %s, want %s", c.job, c.body, status, resp, c.want)
		}
	}
}
