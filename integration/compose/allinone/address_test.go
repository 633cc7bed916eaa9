//go:build compose

package allinone

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const dashboardURL = "http://127.0.0.1:30031"

// getAsBrowser requests url as HTML and returns the status code and any redirect target.
func getAsBrowser(t *testing.T, url string) string {
	t.Helper()
	const format = "%{http_code} %{redirect_url}"
	return runCommand(t, "", "curl", "-sS", "-o", "/dev/null", "-H", "Accept: text/html", "-w", format, url)
}

// internalURL returns the URL of the internal port on the container's own network.
func internalURL(t *testing.T, container string) string {
	t.Helper()
	const address = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
	return "http://" + docker(t, "inspect", "-f", address, container) + ":5001"
}

// checkDashboard checks the dashboard of a container that was started as in docs/operations/docker.md. name is a
// function that has already been called.
func checkDashboard(t *testing.T, container, name string) {
	t.Helper()
	for url, want := range map[string]string{
		publicURL: "307 " + dashboardURL + "/", "http://localhost:30021": "307 http://localhost:30031/",
		dashboardURL + "/live?once": "200", publicURL + "/live?once": "404",
	} {
		if got := getAsBrowser(t, url); got != want {
			t.Errorf("%s: %s, expected %s", url, got, want)
		}
	}
	if body := runCommand(t, "", "curl", "-sS", dashboardURL+"/activity/"+name); !strings.Contains(body,
		`"Public":{"Port":30021}`) {
		t.Errorf("the dashboard does not report the published port: %s", body)
	}
	network := docker(t, "inspect", "-f", "{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}", container)
	otherContainerCmd := exec.CommandContext(t.Context(), "docker", "run", "--rm", "--network", network, demoImage,
		"health", internalURL(t, container)+"/cluster")
	// Check the output rather than the exit code, which Podman loses when it removes the container.
	if out, err := otherContainerCmd.CombinedOutput(); !strings.Contains(string(out), "responded with 404") {
		t.Errorf("another container was not refused the operator API: %v %s", err, out)
	}
	// savings.Total covers the function, and savings.Own is what SlimFaas itself uses.
	var savings stats.Savings
	eventually(t, "the function and SlimFaas are measured", func() error {
		sendRequest(t, http.MethodPost, "/wake-function/"+name)
		body := runCommand(t, "", "curl", "-sS", dashboardURL+"/savings/"+name)
		if json.Unmarshal([]byte(body), &savings) != nil || savings.Total.ReplicaMemory == 0 || savings.Own.Memory == 0 {
			return fmt.Errorf("the savings are %s", body)
		}
		return nil
	})
	t.Logf("figure the container uses %s, a replica %s", stats.FormatBytes(savings.Own.Memory),
		stats.FormatBytes(savings.Total.ReplicaMemory))
}

func TestHostStaysOperatorWhenDefaultRouteChanges(t *testing.T) {
	testkit.SkipIfShort(t)
	docker(t, "network", "create", "earlier") // Docker routes through the first network in alphabetical order
	t.Cleanup(func() { docker(t, "network", "rm", "earlier") })
	startOnProxyNetwork(t, "-p", "127.0.0.1:30031:5001", "-e", "EDGE_OPERATOR_CIDRS=gateway")
	isOperator := func() error {
		return exec.CommandContext(t.Context(), "curl", "-sSf", dashboardURL+"/cluster").Run()
	}
	eventually(t, "the host is an operator", isOperator)
	for _, command := range []string{"connect", "disconnect"} {
		docker(t, "network", command, "earlier", proxyContainer)
		eventually(t, "the host is an operator after a "+command, isOperator)
	}
}
