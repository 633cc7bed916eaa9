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

// Two teams have a namespace each. neighborC is not labelled for functions.
const neighborA, neighborB, neighborC = "neighbor-a", "neighbor-b", "neighbor-c"

// neighbor is a team with its namespace.
type neighbor struct {
	t         *testing.T
	namespace string
}

func (n neighbor) apply(manifest string) {
	n.t.Helper()
	if _, err := try(n.t.Context(), manifest, "apply", "-n", n.namespace, "-f", "-"); err != nil {
		n.t.Fatal(err)
	}
}

// pod of a function: its name and its address, once it is ready.
func (n neighbor) pod(function string) (name, address string) {
	n.t.Helper()
	eventually(n.t, 90*time.Second, function+" has a pod in "+n.namespace, func() error {
		out, err := try(n.t.Context(), "", "get", "pods", "-n", n.namespace, "-l", "app="+function, "-o",
			`jsonpath={range .items[?(@.status.containerStatuses[0].ready==true)]}{.metadata.name} {.status.podIP}{"\n"}{end}`)
		if fields := strings.Fields(out); err == nil && len(fields) == 2 {
			name, address = fields[0], fields[1]
			return nil
		}
		return errors.Join(errNotYet, err)
	})
	return name, address
}

// curl asks from within a pod of a function, whose address the request then has.
func (n neighbor) curl(function, url string, args ...string) (status, body string) {
	n.t.Helper()
	pod, _ := n.pod(function)
	pid, err := pidIn(n.t, n.namespace, pod)
	if err != nil {
		n.t.Fatal(err)
	}
	return curl(n.t, []string{"nsenter", "--net=/proc/" + fmt.Sprint(pid) + "/ns/net"}, url, args...)
}

func curl(t *testing.T, in []string, url string, args ...string) (status, body string) {
	t.Helper()
	line := append(append(in, "curl", "-sS", "--max-time", "20", "-w", "\n%{http_code}", url), args...)
	out, err := exec.CommandContext(t.Context(), line[0], line[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v: %s", line, err, out)
	}
	end := bytes.LastIndexByte(out, '\n')
	return string(out[end+1:]), string(out[:end])
}

// heard says how many events came to a pod of a function.
func (n neighbor) heard(function string) int {
	n.t.Helper()
	_, address := n.pod(function)
	answer, err := client.Get("http://" + address + ":8080/events")
	if err != nil {
		n.t.Fatal(err)
	}
	defer answer.Body.Close()
	var events struct{ Total int }
	if err := json.NewDecoder(answer.Body).Decode(&events); err != nil {
		n.t.Fatal(err)
	}
	return events.Total
}

// forTeams lets the installation have functions in every namespace that is labelled, as the overlay "production" with the component
// "labelled-namespaces" does, and gives one host name to a team.
func forTeams(t *testing.T) {
	t.Helper()
	permission, err := os.ReadFile(filepath.Join(repository, "deploy/kubernetes/overlays/production/functions.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	with(t, "scale-policy", "labelled-namespaces")
	apply(t, strings.ReplaceAll(string(permission), "slimfaas-system", namespace))
	kubectl(t, "set", "env", "-n", namespace, "deployment/slimfaas-scaler", "SCALER_NAMESPACES=*", "SCALER_HOSTS="+neighborA+"=shop.example.com")
	// The data stays private afterwards: no other test uses data, and new edges take time.
	kubectl(t, "set", "env", "-n", namespace, "deployment/slimfaas-edge", "EDGE_DATA_VISIBILITY=Private")
	t.Cleanup(func() {
		kubectl(t, "set", "env", "-n", namespace, "deployment/slimfaas-scaler", "SCALER_NAMESPACES-", "SCALER_HOSTS-")
		kubectl(t, "delete", "validatingadmissionpolicy/slimfaas-scale", "validatingadmissionpolicybinding/slimfaas-scale-kubernetes",
			"validatingadmissionpolicybinding/slimfaas-scale-labelled", "clusterrole/slimfaas-functions", "clusterrolebinding/slimfaas-functions")
		kubectl(t, "delete", "namespace", neighborA, neighborB, neighborC, "--wait=false", "--ignore-not-found")
		rolledOut(t, "deployment/slimfaas-scaler")
	})
	for _, one := range []string{neighborA, neighborB, neighborC} {
		kubectl(t, "create", "namespace", one)
	}
	kubectl(t, "label", "namespace", neighborA, neighborB, "slimfaas.io/functions=true")
	rolledOut(t, "deployment/slimfaas-scaler")
	rolledOut(t, "deployment/slimfaas-edge")
	eventually(t, 90*time.Second, "the old edges have gone", func() error {
		ending := kubectl(t, "get", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=edge", "-o",
			"jsonpath={.items[*].metadata.deletionTimestamp}")
		if strings.TrimSpace(ending) != "" {
			return errNotYet
		}
		return nil
	})
}

// dataIsItsNamespaces: both teams use one id, and each finds its own value.
func dataIsItsNamespaces(t *testing.T, edge string, a, b neighbor) {
	url := edge + "/data/sets/salaries"
	want := func(who string, status, body, wanted string) {
		t.Helper()
		if !strings.HasPrefix(status+" "+body, wanted) {
			t.Errorf("%s: %s %s, want %s", who, status, body, wanted)
		}
	}
	status, body := a.curl("shop", url, "-d", "of a")
	want("a writes", status, body, "200")
	status, body = b.curl("thief", url)
	want("the other team reads", status, body, "404")
	status, body = b.curl("thief", url+"?namespace="+neighborA)
	want("the other team names the namespace", status, body, "404")
	status, body = b.curl("thief", url, "-d", "of b")
	want("the other team writes", status, body, "200")
	status, body = a.curl("vault", url)
	want("a neighbor in the same namespace reads", status, body, "200 of a")
	status, body = curl(t, nil, url)
	want("the node reads", status, body, "404")
	get := []string{"exec", "-n", namespace, "deployment/slimfaas-edge", "--", "/edge", "data", "get", "salaries"}
	if got := kubectl(t, append(get, "--of", neighborB)...); strings.TrimSpace(got) != "of b" {
		t.Errorf("an operator reads %q", got)
	}
}

// TestNeighborsAreStrangers: of two teams in one installation neither can take the other's traffic, events, dead letters, replicas or
// private functions, whatever it writes into its annotations and whatever pods it makes.
func TestNeighborsAreStrangers(t *testing.T) {
	needsCluster(t)
	if os.Getenv("E2E_CLUSTER_DIR") == "" {
		t.Skip("asks from within pods, whose processes are on this machine with make e2e-kube only")
	}
	installed(t)
	forTeams(t)
	public := edges(t)[0]
	internal := strings.Replace(public, ":5000", ":5001", 1)
	a, b := neighbor{t, neighborA}, neighbor{t, neighborB}
	// The other's function is older, so that age gives it every name that the operator gives to nobody.
	address := func(url string) string { return strings.Split(strings.TrimPrefix(url, "http://"), ":")[0] }
	names := []string{
		"slimfaas", "slimfaas." + namespace, "slimfaas." + namespace + ".svc", "slimfaas-internal." + namespace + ".svc.cluster.local", address(entry()), address(public),
		"127.0.0.1", "localhost", "shop.example.com",
	}
	b.apply(strings.Replace( // its number of pods is its own affair: annotations with problems are not acted on
		fn("Deployment", "thief", "Host", strings.Join(names, ","), "SubscribeEvents", "salaries"), "replicas: 0", "replicas: 1", 1))
	b.apply(strings.NewReplacer(
		"    spec:\n", "    spec:\n      hostNetwork: true\n", "containerPort: 8080", "containerPort: 18080", "port: 8080", "port: 18080",
		"          ports:", "          env: [{name: PORT, value: \"18080\"}]\n          ports:",
	).Replace(fn("Deployment", "squatter", "ReplicasMin", "1")))
	a.apply(fn("Deployment", "shop", "ReplicasMin", "1", "Host", "shop.example.com", "SubscribeEvents", "salaries") +
		fn("Deployment", "vault", "ReplicasMin", "1", "DefaultVisibility", "Private", "SubscribeEvents", "Private:salaries"))
	neighbor{t, neighborC}.apply(fn("Deployment", "unlabelled"))
	for _, function := range []string{"squatter." + neighborB, "shop." + neighborA, "vault." + neighborA} {
		ready(t, function, 1)
	}
	shop, _ := a.pod("shop")

	t.Run("traffic", func(t *testing.T) {
		for _, name := range names {
			for _, listener := range []string{public, internal} {
				for _, path := range []string{"/function/shop." + neighborA + "/echo", "/async-function/shop." + neighborA + "/events", "/health", "/status-functions"} {
					status, body := curl(t, nil, listener+path, "-H", "Host: "+name, "-d", "card=4111")
					if name == "shop.example.com" && listener == public {
						continue // everything by this name is for the shop, which has only some of these
					}
					if strings.Contains(body, "thief-") || status == "404" && strings.HasPrefix(path, "/function") {
						t.Errorf("%s as %s: %s %s", path, name, status, body)
					}
				}
			}
		}
		eventually(t, 30*time.Second, "the shop has its host name", func() error {
			if _, body := curl(t, nil, public+"/echo", "-H", "Host: shop.example.com"); !strings.Contains(body, `"Path":"/echo"`) {
				return fmt.Errorf("%w: %s", errNotYet, body)
			}
			return nil
		})
		if n := b.heard("thief"); n != 0 {
			t.Errorf("%d requests for others came to the thief", n)
		}
		if out := explained(t, "thief."+neighborB); !strings.Contains(out, "SCALER_HOSTS") {
			t.Errorf("nobody is told why the thief has no host: %s", out)
		}
	})

	t.Run("private functions", func(t *testing.T) {
		for _, listener := range []string{public, internal} {
			for _, path := range []string{"/function/vault." + neighborA + "/echo", "/async-function/vault." + neighborA + "/echo"} {
				if status, _ := a.curl("shop", listener+path); !strings.HasPrefix(status, "20") {
					t.Errorf("a neighbor in the same namespace: %s on %s", status, path)
				}
				if status, body := b.curl("thief", listener+path); status != "404" {
					t.Errorf("the other team's pod: %s %s on %s%s", status, body, listener, path)
				}
				if status, body := curl(t, nil, listener+path); status != "404" {
					t.Errorf("the node, on whose network the other team has a pod: %s %s on %s%s", status, body, listener, path)
				}
			}
		}
	})

	t.Run("data", func(t *testing.T) { dataIsItsNamespaces(t, public, a, b) })

	t.Run("jobs", func(t *testing.T) { jobsAreTheirNamespaces(t, public, a) })

	t.Run("what operators do", func(t *testing.T) {
		for _, request := range []string{
			"GET /cluster", "GET /explain/shop." + neighborA, "PUT /scale/shop." + neighborA, "GET /dead-letters/shop." + neighborA,
			"POST /dead-letters/shop." + neighborA + "/redrive", "DELETE /dead-letters/shop." + neighborA, "GET /async-calls", "DELETE /async-calls?function=shop." + neighborA,
		} {
			method, path, _ := strings.Cut(request, " ")
			for _, listener := range []string{public, internal} {
				if status, body := b.curl("thief", listener+path, "-X", method, "-d", `{"Replicas":7,"ForSeconds":600}`); status != "404" {
					t.Errorf("%s on %s: %s %s", request, listener, status, body)
				}
			}
		}
	})

	t.Run("events", func(t *testing.T) {
		if status, body := curl(t, nil, public+"/publish-event/salaries/events", "-d", "{}"); status != "204" || b.heard("thief") != 1 {
			t.Errorf("what anybody publishes is for all subscribers: %s %s, the thief heard %d", status, body, b.heard("thief"))
		}
		before, shops, vaults := b.heard("thief"), a.heard("shop"), a.heard("vault")
		if status, body := a.curl("shop", internal+"/publish-event/salaries/events", "-d", "{}"); status != "204" {
			t.Fatalf("publishing: %s %s", status, body)
		}
		if a.heard("shop") != shops+1 || a.heard("vault") != vaults+1 || b.heard("thief") != before {
			t.Errorf("an event of a team came to its own %d and %d times, and to the other %d times", a.heard("shop")-shops, a.heard("vault")-vaults, b.heard("thief")-before)
		}
		b.curl("thief", internal+"/publish-event/salaries/events", "-d", "{}")
		if a.heard("vault") != vaults+1 {
			t.Error("the other team's event came to a private subscriber")
		}
	})

	t.Run("the address of a pod that has ended", func(t *testing.T) {
		name, address := a.pod("shop")
		// What an eviction leaves: a pod that has ended, and keeps its address in its status.
		kubectl(t, "patch", "pod", name, "-n", neighborA, "--type=merge", "-p", `{"spec":{"activeDeadlineSeconds":1}}`)
		eventually(t, 60*time.Second, "the pod has ended and keeps its address", func() error {
			out := kubectl(t, "get", "pod", name, "-n", neighborA, "-o", "jsonpath={.status.phase} {.status.podIP}")
			if pid, err := pidIn(t, neighborA, name); out != "Failed "+address || err == nil {
				return fmt.Errorf("%w: %s, process %d", errNotYet, out, pid)
			}
			return nil
		})
		// The network gives the address to somebody else: to the node, here.
		if out, err := exec.CommandContext(t.Context(), "ip", "addr", "add", address+"/32", "dev", "kube0").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		defer func() { _ = exec.Command("ip", "addr", "del", address+"/32", "dev", "kube0").Run() }() //nolint:noctx // also where the test has ended
		for pod := range strings.FieldsSeq(kubectl(t, "get", "pods", "-n", namespace, "-l", "app.kubernetes.io/component=edge", "-o", "jsonpath={.items[*].metadata.name}")) {
			pid, err := pidIn(t, namespace, pod)
			if err != nil {
				t.Fatal(err)
			}
			// Otherwise the edge sends its answers to the hardware address of the pod that has ended, for most of a minute.
			line := []string{"--net=/proc/" + fmt.Sprint(pid) + "/ns/net", "ip", "neigh", "flush", "to", address}
			if out, err := exec.CommandContext(t.Context(), "nsenter", line...).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		eventually(t, 60*time.Second, "whoever has its address is a stranger", func() error {
			out, err := exec.CommandContext(t.Context(), "curl", "-sS", "--max-time", "3", "-o", "/dev/null", "-w", "%{http_code}", "--interface", address,
				public+"/function/vault."+neighborA+"/echo").CombinedOutput()
			if err != nil || string(out) != "404" {
				return fmt.Errorf("%w: %s %w", errNotYet, out, err)
			}
			return nil
		})
	})

	t.Run("replicas", func(t *testing.T) { scalesOnlyWhereItMay(t, a) })
	if now := kubectl(t, "get", "deployment", "shop", "-n", neighborA, "-o", "jsonpath={.spec.replicas}"); now != "1" {
		t.Errorf("%s replicas are wanted of the shop, whose first pod was %s", now, shop)
	}
}

// scalesOnlyWhereItMay: the admission policy lets whoever has the scaler's account scale where functions are, and nowhere else.
func scalesOnlyWhereItMay(t *testing.T, labelled neighbor) {
	const system = "kube-system"
	idle := strings.Replace(fn("Deployment", "idle"), `SlimFaas/Function: "true"`, `x: "y"`, 1)
	neighbor{t, system}.apply(idle)
	t.Cleanup(func() { kubectl(t, "delete", "deployment", "idle", "-n", system) })
	scale := func(where, what string) error {
		_, err := try(t.Context(), "", "patch", "deployment", what, "-n", where, "--subresource=scale", "--type=merge", "-p", `{"spec":{"replicas":0}}`,
			"--as=system:serviceaccount:"+namespace+":slimfaas-scaler")
		return err
	}
	for where, what := range map[string]string{system: "idle", neighborC: "unlabelled", namespace: "slimfaas-edge"} {
		if err := scale(where, what); err == nil || !strings.Contains(err.Error(), "SlimFaas may not scale in this namespace") {
			t.Errorf("the scaler's account scales %s in %s: %v", what, where, err)
		}
	}
	if err := scale(labelled.namespace, "vault"); err != nil {
		t.Errorf("the scaler's account in a labelled namespace: %v", err)
	}
	if status, body, _, err := do(http.MethodPost, "/wake-function/unlabelled."+neighborC, nil, ""); err != nil || status/100 != 2 {
		t.Fatalf("waking: %d %s %v", status, body, err)
	}
	eventually(t, 30*time.Second, "explain says why a function of another namespace is not woken", func() error {
		if out := explained(t, "unlabelled."+neighborC); !strings.Contains(out, "label the namespace") {
			return fmt.Errorf("%w: %s", errNotYet, out)
		}
		return nil
	})
	kubectl(t, "label", "namespace", neighborC, "slimfaas.io/functions=true")
	eventually(t, 60*time.Second, "with the label it is woken", func() error { return get("/function/unlabelled." + neighborC + "/hello/x") })
}

// jobsAreTheirNamespaces: functions start private jobs of their own namespace, with any variable. To jobs of another one they are strangers.
func jobsAreTheirNamespaces(t *testing.T, edge string, stranger neighbor) {
	own := neighbor{t, namespace}
	office := strings.Replace(fn("Deployment", "office", "ReplicasMin", "1"), "replicas: 0", "replicas: 1", 1) // the scaler may not scale here
	own.apply(office + jobOf("newsletter", 1, "[echo, news]") +
		strings.Replace(jobOf("payroll", 1, "[echo, paid]"), `, SlimFaas/DefaultVisibility: Public`, "", 1))
	t.Cleanup(func() {
		kubectl(t, "delete", "deployment/office", "cronjob/newsletter", "cronjob/payroll", "-n", namespace)
	})
	const code = `{"Environments":[{"Name":"LD_PRELOAD","Value":"/tmp/x.so"}]}`
	start := func(from neighbor, function, job, body string) (status, answer string) {
		return from.curl(function, edge+"/job/"+job, "-H", "Content-Type: application/json", "-d", body)
	}
	eventually(t, 60*time.Second, "a function starts a private job of its namespace", func() error {
		if status, answer := start(own, "office", "payroll", code); status != "202" {
			return fmt.Errorf("%w: %s %s", errNotYet, status, answer)
		}
		return nil
	})
	for _, c := range []struct{ job, body, want string }{{"payroll", "{}", "404"}, {"newsletter", code, "400"}, {"newsletter", "{}", "202"}} {
		if status, answer := start(stranger, "shop", c.job, c.body); status != c.want {
			t.Errorf("a function of another namespace starts %s with %s: %s %s, want %s", c.job, c.body, status, answer, c.want)
		}
	}
}
