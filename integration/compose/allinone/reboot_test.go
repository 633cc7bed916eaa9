//go:build compose

package allinone

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// awaitListed waits until the edge knows a function.
func awaitListed(t *testing.T, name string) {
	t.Helper()
	eventually(t, "the edge lists "+name, func() error {
		if status, body, _ := sendRequest(t, http.MethodGet, "/status-function/"+name); status != http.StatusOK {
			return fmt.Errorf("it responds with %d %s", status, body)
		}
		return nil
	})
}

// putToSleep puts a function to sleep, and waits until its container has exited.
func putToSleep(t *testing.T, function, container string) {
	t.Helper()
	eventually(t, function+" sleeps", func() error {
		if out := runEdgeCommand(t, "sleep "+function); containerState(t, container) != "exited" {
			return fmt.Errorf("it runs: %s", out)
		}
		return nil
	})
}

// All of these stop containers as their user would, but none is meant to last.
func TestSitesWakeAfterMaintenance(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessOwnEngine(t)
	engine := cmp.Or(os.Getenv("ENGINE"), "docker")
	startOnProxyNetwork(t, "--restart", "unless-stopped")
	siteArgs := []string{
		"--network", "proxy", "-l", "SlimFaas/Function=true", "-l", "SlimFaas/DependsOn=db",
		"-l", "SlimFaas/Host=" + siteHost, demoImage,
	}
	startContainer(t, "db", "--network", "proxy", "-l", "SlimFaas/Function=true", demoImage)
	startContainer(t, "site", siteArgs...)
	const url = siteURL + "hello/x"
	// underVisits runs an action while the site is awake and visited, and expects the site to serve afterwards.
	underVisits := func(name string, action func(*visitor)) {
		v := startVisitor(t, url)
		v.await(t, http.StatusOK, "Hello x")
		action(v)
		took := eventually(t, "the site serves after "+name, func() error {
			if got := visitOnce(t.Context(), url); got.status != http.StatusOK {
				return fmt.Errorf("it responds with %d %s", got.status, got.body)
			}
			return nil
		})
		v.abandon()
		t.Logf("figure the site serves %v after %s", took, name)
	}

	underVisits("an engine restart", func(*visitor) {
		if engine == "docker" {
			restartEngine(t, func() {})
			return
		}
		// Podman's containers outlive its service. At a reboot, systemd stops all, and starts those with a policy.
		restartEngine(t, func() { runCommand(t, "", engine, "stop", "--all") })
		runCommand(t, "", engine, "start", proxyContainer)
	})
	underVisits("a slow stop of all containers", func(v *visitor) {
		runCommand(t, "", engine, "stop", "site")
		runCommand(t, "", engine, "stop", "db")
		v.await(t, http.StatusServiceUnavailable, "was stopped manually") // by then, the stops have been saved
		runCommand(t, "", engine, "stop", proxyContainer)
		runCommand(t, "", engine, "start", proxyContainer)
	})
	underVisits("an update", func(v *visitor) {
		runCommand(t, "", engine, "stop", "site")
		docker(t, "rm", "site")
		v.await(t, http.StatusServiceUnavailable, "Function is down")
		docker(t, append([]string{"create", "--name", "site"}, siteArgs...)...)
	})

	v := startVisitor(t, url)
	for _, name := range []string{"site", "db", "site"} {
		v.await(t, http.StatusOK, "Hello x")
		runCommand(t, "", engine, "restart", name)
	}
	for _, got := range v.finish() {
		if got.status != http.StatusOK {
			t.Errorf("during a restart, a visitor got %d %s, want 200", got.status, strings.TrimSpace(got.body))
		}
	}
}

func TestDoctorNamesContainerThatHasToBeKilled(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t)
	startContainer(t, "stubborn", "--network", "proxy", "--stop-signal", "SIGWINCH", "--stop-timeout", "1",
		"-l", "SlimFaas/Function=true", demoImage)
	for range 2 {
		eventually(t, "it serves", helloCheck(t, "stubborn"))
		awaitOutput(t, "doctor", "has to be killed", false)
		putToSleep(t, "stubborn", "stubborn")
	}
	awaitOutput(t, "doctor", "The container stubborn of stubborn regularly has to be killed", true)
	awaitOutput(t, "doctor", "init: true", true)
}
