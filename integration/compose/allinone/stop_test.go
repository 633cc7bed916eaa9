//go:build compose

package allinone

import (
	"cmp"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestRequestsAndDeliveriesShareTheContainersStop(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t)
	startContainer(t, "slow", "--network", "proxy", "-l", "SlimFaas/Function=true", "-l", "SlimFaas/ReplicasAtStart=2",
		demoImage)
	eventually(t, "it serves", helloCheck(t, "slow"))
	const path = "function/slow/slow?ms=50000"
	_, _, header := sendRequest(t, http.MethodPost, "/async-"+path)
	awaitOutput(t, "calls "+header.Get("SlimFaas-Element-Id"), "Running", true)
	var caller sync.WaitGroup
	var cutAt time.Time
	caller.Go(func() {
		sendRequest(t, http.MethodPost, "/"+path)
		cutAt = time.Now()
	})
	awaitOutput(t, "explain slow", "calls are in progress", true)
	start := time.Now()
	docker(t, "stop", "-t", "60", proxyContainer)
	elapsed := time.Since(start)
	caller.Wait()
	t.Logf("figure docker stop under calls: %v, of which the request had %v", elapsed, cutAt.Sub(start))
	testkit.CheckDuration(t, "docker stop", elapsed, 10*time.Second)
	log := runCommand(t, "", "sh", "-c", "docker logs "+proxyContainer+" 2>&1")
	if cutAt.Sub(start) < 6*time.Second || !strings.Contains(log, "canceling running attempts") {
		t.Error("the request did not get six seconds, or the edge was killed before it had ended the delivery")
	}
	if clones := listClones(t); len(clones) > 0 {
		t.Errorf("clones are left: %q", clones)
	}
}

// Podman 4.6 and later send the same events for this stop as for a crash.
func TestStopByUserOutlastsRestartPolicy(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t)
	startContainer(t, "kept", "--network", "proxy", "--restart", "unless-stopped", "-l", "SlimFaas/Function=true",
		demoImage)
	for range 3 {
		eventually(t, "it serves", helloCheck(t, "kept"))
		awaitOutput(t, "explain kept", "unless it is called", true) // the call has been reported
		runCommand(t, "", cmp.Or(os.Getenv("ENGINE"), "docker"), "stop", "kept")
		awaitOutput(t, "explain kept", "it was stopped manually", true)
		if state := containerState(t, "kept"); state != "exited" {
			t.Fatalf("after a stop, it is %s", state)
		}
		awaitOutput(t, "wake kept --wait 30s", "kept is ready", true)
	}
}
