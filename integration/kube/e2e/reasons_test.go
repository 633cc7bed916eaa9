package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestExplainReportsWhyNoReplicaIsReady uses functions that get no usable replica, for a reason known only to
// the API server or only to the edges. Explain must report the fix, and the 503 sent to an external caller
// must not reveal it.
func TestExplainReportsWhyNoReplicaIsReady(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	withMissingAccount := func(kind, name string) string {
		return strings.Replace(functionManifest(kind, name), "      containers:\n",
			"      serviceAccountName: ghost\n      containers:\n", 1)
	}
	applyManifest(t, withMissingAccount("Deployment", "unaccounted")+withMissingAccount("StatefulSet", "unaccounted-set")+
		functionManifest("Deployment", "elsewhere", "ReplicasMin", "1", "Port", "8099"))
	t.Cleanup(func() {
		kubectl(t, "delete", "-n", namespace, "--wait=false", "deployment/unaccounted", "statefulset/unaccounted-set",
			"deployment/elsewhere")
	})
	for _, name := range []string{"unaccounted", "unaccounted-set", "elsewhere"} {
		eventually(t, 20*time.Second, name+" is known", func() error { return getExpecting200("/status-function/" + name) })
	}
	waitForReplicas(t, "elsewhere", 1)
	for name, wantHint := range map[string]string{
		"unaccounted":     "kubectl -n " + namespace + " create serviceaccount ghost",
		"unaccounted-set": "kubectl -n " + namespace + " create serviceaccount ghost",
		"elsewhere":       "SlimFaas/Port",
	} {
		t.Run(name, func(t *testing.T) {
			callErr := make(chan error, 1)
			go func() {
				status, body, _, err := sendRequest(http.MethodGet, "/function/"+name+"/hello/x",
					http.Header{"Prefer": {"wait=2"}}, "")
				if err == nil && (status != http.StatusServiceUnavailable || strings.Contains(body, wantHint)) {
					err = fmt.Errorf("a caller from outside gets %d %s", status, body)
				}
				callErr <- err
			}()
			elapsed := eventually(t, 10*time.Second, "explain says why", func() error {
				if out := edgeExplainOutput(t, name); !strings.Contains(out, wantHint) {
					return fmt.Errorf("%q is not in %s", wantHint, out)
				}
				return nil
			})
			t.Logf("explained after %v", elapsed)
			if err := <-callErr; err != nil {
				t.Error(err)
			}
		})
	}
}

// TestRunWithoutItsJobIsExplained fills a quota on Jobs, and then removes it.
func TestRunWithoutItsJobIsExplained(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	ensureInstalled(t)
	applyManifest(t, jobManifest("unlucky", 1, "[echo, done]"))
	kubectl(t, "create", "quota", "no-jobs", "-n", namespace, "--hard=count/jobs.batch=0")
	t.Cleanup(func() {
		kubectl(t, "delete", "-n", namespace, "--ignore-not-found", "cronjob/unlucky", "quota/no-jobs")
	})
	id := startJob(t, "unlucky", `{}`)
	for _, command := range [][]string{{"explain", "job/unlucky"}, {"doctor"}} {
		eventually(t, 30*time.Second, command[0]+" gives the API server's reason", func() error {
			out, _ := tryKubectl(t.Context(), "",
				append([]string{"exec", "-n", namespace, "deploy/slimfaas-edge", "--", "/edge"}, command...)...)
			if !strings.Contains(out, "exceeded quota: no-jobs") {
				return fmt.Errorf("%w: %s", errNotYet, out)
			}
			t.Log(out)
			return nil
		})
	}
	kubectl(t, "delete", "-n", namespace, "quota/no-jobs")
	if run := waitForJobState(t, publicURL(), "unlucky", id, "Succeeded"); run.Reason != "" {
		t.Errorf("Reason of the finished run = %q, want none", run.Reason)
	}
}
