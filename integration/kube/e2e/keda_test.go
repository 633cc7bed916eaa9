package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// scaledObjectDefinition lets a ScaledObject exist, without which Kubernetes would delete the HPA that it owns.
const scaledObjectDefinition = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: scaledobjects.keda.sh}
spec:
  group: keda.sh
  scope: Namespaced
  names: {plural: scaledobjects, kind: ScaledObject}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`

// kedaHPA is the HPA that KEDA 2.20 creates for the guide's example. Its minimum is 1 although KEDA's is 0.
const kedaHPA = `apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: keda-hpa-mailer
  ownerReferences:
    - {apiVersion: keda.sh/v1alpha1, kind: ScaledObject, name: mailer, uid: %s, controller: true}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: mailer}
  minReplicas: 1
  maxReplicas: 3
  metrics:
    - type: External
      external:
        metric: {name: s0-prometheus, selector: {matchLabels: {scaledobject.keda.sh/name: mailer}}}
        target: {type: AverageValue, averageValue: "5"}
`

// TestOnlyKEDAScalesItsFunction replays the steps of KEDA 2.20's operator on the guide's example. The operator moves
// the count between 0 and 1 itself, and deletes its HPA during both kinds of pause.
func TestOnlyKEDAScalesItsFunction(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	t.Parallel()
	ensureInstalled(t)
	applyManifest(t, scaledObjectDefinition)
	kubectl(t, "wait", "--for=condition=Established", "crd/scaledobjects.keda.sh")
	example := openDocPage(t, "docs/guides/autoscaling.md", "", "").findBlock(t, "example/mailer")
	applyManifest(t, strings.ReplaceAll(example, "example/mailer", "slimfaas/demo-function:dev"))
	defer kubectl(t, "delete", "-n", namespace, "deployment/mailer", "scaledobject/mailer")
	kubectl(t, "annotate", "-n", namespace, "deployment/mailer", "SlimFaas/IdleTimeout=1")
	uid := kubectl(t, "get", "-n", namespace, "scaledobject/mailer", "-o", "jsonpath={.metadata.uid}")
	replicas := watchReplicas(t, "mailer")
	replicas.waitForCount(t, time.Minute, 1)

	awaitOutput := func(command, want string) {
		t.Helper()
		args := strings.Fields("exec -n " + namespace + " deploy/slimfaas-edge -- /edge " + command)
		eventually(t, time.Minute, command+" prints "+want, func() error {
			if out, err := tryKubectl(t.Context(), "", args...); !strings.Contains(fmt.Sprint(out, err), want) {
				return fmt.Errorf("%w: %s", errNotYet, out)
			}
			return nil
		})
	}
	kedaScales := func(count int) {
		t.Helper()
		kubectl(t, "scale", "-n", namespace, "deployment/mailer", fmt.Sprint("--replicas=", count))
		replicas.waitForCount(t, time.Minute, count)
	}
	kedaResumes := func() {
		t.Helper()
		applyManifest(t, fmt.Sprintf(kedaHPA, uid))
		awaitOutput("explain mailer", "managed by KEDA")
	}
	kedaPauses := func() {
		t.Helper()
		kubectl(t, "delete", "-n", namespace, "hpa/keda-hpa-mailer")
		awaitOutput("explain mailer", "SlimFaas/Autoscaler is external")
	}
	expectNoScaling := func(when string) {
		t.Helper()
		time.Sleep(5 * time.Second) // to show that nothing happens
		replicas.expectUnchanged(t, "SlimFaas, "+when+",")
	}

	kedaResumes()
	waitForReplicas(t, "mailer", 1)
	kedaPauses()
	expectNoScaling("during a pause at the current count")

	kedaScales(0)
	awaitOutput("ls mailer", "Asleep")
	status, body, header, err := sendRequest(http.MethodPost, "/async-function/mailer/hello/x", nil, "")
	if status != http.StatusAccepted {
		t.Fatalf("async call = %d %s, %v; want 202", status, body, err)
	}
	awaitOutput("wake mailer", "mailer stays at 0 replicas")
	awaitOutput("scale mailer 2 --for 5s", "mailer stays at 0 replicas")
	expectNoScaling("during a pause at 0")

	kedaResumes()
	kedaScales(1)
	eventually(t, time.Minute, "the queued call succeeds", func() error {
		_, call, _, err := sendRequest(http.MethodGet, "/async-calls/"+header.Get("SlimFaas-Element-Id"), nil, "")
		if err == nil && !strings.Contains(call, `"State":"Succeeded"`) {
			return fmt.Errorf("%w: %s", errNotYet, call)
		}
		return err
	})

	kubectl(t, "annotate", "--overwrite", "-n", namespace, "deployment/mailer", "SlimFaas/Autoscaler=slimfaas")
	awaitOutput("explain mailer", "docs/guides/autoscaling.md#keda")
	awaitOutput("doctor", "Both KEDA and SlimFaas scale mailer")
}
