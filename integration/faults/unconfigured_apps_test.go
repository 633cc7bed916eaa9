package faults

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Typical first applications have no /health, use a fixed port, or listen only on ::1. Each must be called
// where it actually listens. If two want the same port, the second reports which function has it, and starts
// when the port is free.
func TestUnconfiguredApplicationsWork(t *testing.T) {
	harness.LimitedParallel(t)
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("needs python3")
	}
	fixedPort := cluster.ReservePortRange(t, 1)
	const shortIdleAnnotations = `annotations: {SlimFaas/Function: "true", SlimFaas/TimeoutSecondBeforeSetReplicasMin: "1"}`
	demoBinary := filepath.Join(cluster.Bin(), "demo-function")
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`
  files: {command: [python3, -m, http.server, "{port}"], %[1]s}
  newer: {command: [python3, -m, http.server, --bind, "::1", "{port}"], %[1]s}
  fixed: {command: [sh, -c, "PORT=%[2]d exec %[3]s"], %[1]s}
  rival: {command: [sh, -c, "PORT=%[2]d %[3]s"], %[1]s}
`, shortIdleAnnotations, fixedPort, demoBinary),
	})

	expectResponse := func(function, path, want string) {
		t.Helper()
		if status, body, err := c.Get(0, "/function/"+function+path); err != nil || status != http.StatusOK ||
			!strings.Contains(string(body), want) {
			t.Errorf("GET /function/%s%s = %d %s, %v, want 200 with %q", function, path, status, body, err, want)
		}
	}
	// An open response keeps the function awake, so that its port stays taken.
	openResponse, err := cluster.Client.Get(c.URL(0) + "/function/fixed/slow?early=1&ms=3600000")
	harness.Must(t, err)
	defer openResponse.Body.Close()
	harness.Must(t, harness.CheckStatus(openResponse.StatusCode, http.StatusOK, nil, nil))
	expectResponse("fixed", "/hello/x", "Hello x")
	portTakenPattern := regexp.MustCompile(fmt.Sprintf(`port %d is in use by the function fixed \(pid \d+\)`, fixedPort))
	for _, path := range []string{"/function/rival/", "/explain/rival", "/"} {
		c.Eventually(30*time.Second, path+" reports who has the port", func() error { // after the rival's first start
			header := http.Header{"Prefer": {"wait=2"}, "Accept": {"application/json"}}
			if status, body, err := c.Do(0, http.MethodGet, path, header, nil); err != nil || !portTakenPattern.Match(body) {
				return fmt.Errorf("%d %s (%w)", status, body, err)
			}
			return nil
		})
	}
	openResponse.Body.Close()
	expectResponse("rival", "/hello/y", "Hello y")
	if n := len(portTakenPattern.FindAllString(c.Output(), -1)); n != 1 {
		t.Errorf("the terminal reports %d times who has the port:\n%s", n, c.Output())
	}
	if n := strings.Count(c.Log("fn-rival-0"), "started, pid"); n != 2 {
		t.Errorf("the function whose port was taken was started %d times, want one failed and one successful start", n)
	}

	expectResponse("newer", "/", "Directory listing")
	expectResponse("files", "/", "Directory listing")
	c.Eventually(30*time.Second, "it sleeps", harness.AsleepCondition(c, "files"))
	c.Stop(syscall.SIGTERM)
	c.Run()
	expectResponse("files", "/", "Directory listing")
	if n := strings.Count(c.Log("fn-files-0"), "GET /health"); n != 1 {
		t.Errorf("the missing /health was requested %d times, want once:\n%s", n, c.Log("fn-files-0"))
	}
}

// Two stacks start functions at the same time from the same port range. Neither may call the other's
// functions.
func TestStacksWithSharedPortRangeStaySeparate(t *testing.T) {
	harness.LimitedParallel(t)
	const functionCount = 10
	var stacks [2]*cluster.Cluster
	var recordsByStack [2]harness.Records
	firstPort := cluster.ReservePortRange(t, 2*functionCount)
	for i := range stacks {
		recordsByStack[i] = harness.NewRecords(t)
		var functions []harness.Function
		for n := range functionCount {
			functions = append(functions, harness.Function{Name: fmt.Sprintf("shop-%d", n)})
		}
		stacks[i] = cluster.Start(t, cluster.Options{
			Queues:    1,
			FirstPort: firstPort,
			Ports:     2 * functionCount,
			Functions: recordsByStack[i].FunctionsYAML(functions...),
		})
	}
	for n := range functionCount {
		name := fmt.Sprintf("shop-%d", n)
		var calls sync.WaitGroup
		for i, c := range stacks {
			calls.Go(func() {
				path := fmt.Sprintf("/stack-%d", i)
				if status, body, err := c.Get(0, "/function/"+name+path); err != nil || status != http.StatusOK {
					t.Errorf("calling %s of stack %d = %d %s, %v, want 200", name, i, status, body, err)
				}
				if got := recordsByStack[i].Requests(t, name); len(got) != 1 || got[0].URI != path {
					t.Errorf("%s of stack %d has seen %+v", name, i, got)
				}
			})
		}
		calls.Wait()
	}
}
