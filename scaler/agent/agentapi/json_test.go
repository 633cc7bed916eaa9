package agentapi

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A scaler may talk to an agent of another release, so the encoding must not change. The golden file has each
// message twice: as its zero value and with every field set.
func TestMessageJSONIsStable(t *testing.T) {
	t.Parallel()
	replica := wire.LocalReplica{
		Name:          "fn-shop-0",
		Instance:      "1-42",
		PID:           42,
		Host:          "127.0.0.1",
		Port:          8080,
		PortReason:    "why",
		State:         wire.LocalReady,
		Detail:        "detail",
		HealthPath:    "/health",
		WasReady:      true,
		Unschedulable: true,
		ReadinessProbe: &function.Health{
			Path:             "/health",
			Headers:          map[string]string{"A": "b"},
			Contains:         "ok",
			Port:             81,
			None:             true,
			SuccessThreshold: 2,
			Period:           time.Second,
			Timeout:          2 * time.Second,
			StartupTimeout:   time.Minute,
		},
	}
	workload := wire.LocalWorkload{
		Name:              "shop",
		Namespace:         "test",
		Annotations:       map[string]string{"SlimFaas/Function": "true"},
		DesiredReplicas:   1,
		Revision:          7,
		ExternallyManaged: true,
		StoppedByUser:     true,
		RanToCompletion:   true,
		SetupErrors:       []string{"problem"},
		DriverWarnings:    []string{"warning"},
		Replicas:          []wire.LocalReplica{replica},
	}
	component := wire.LocalComponent{Name: "edge-0", PID: 41, Alive: true}
	job := wire.LocalJob{Name: "report", Namespace: "test", Configuration: []byte(`{}`), Problems: []string{"problem"}}
	run := wire.LocalRun{
		Name:          "report-1",
		ID:            "1",
		Job:           "report",
		State:         wire.LocalRunFailed,
		Attempts:      2,
		Detail:        "detail",
		ExitCode:      3,
		NoImage:       true,
		Host:          "10.0.0.2",
		Arriving:      true,
		StartedUnixMs: 1000,
		EndedUnixMs:   2000,
		Output:        "no\n",
	}
	var encoded strings.Builder
	for _, message := range []any{
		replica, workload, component, job, run,
		wire.LocalEvent{
			Type:      wire.LocalEventWorkload,
			Revision:  7,
			Name:      "shop",
			Workload:  &wire.LocalWorkload{},
			Component: &component,
			Job:       &job,
			Run:       &wire.LocalRun{},
		},
		wire.LocalScale{Function: "shop", Replicas: 2, Victims: []string{"fn-shop-0"}, Epoch: 3, IfRevision: 7},
		wire.LocalWake{Function: "shop", IfRevision: 7},
		wire.LocalScaled{DesiredReplicas: 2, Revision: 8, Error: "error"},
		wire.LocalStatus{
			Name:       "stack",
			URL:        "http://127.0.0.1:1",
			Components: []wire.LocalComponent{component},
			Workloads:  []wire.LocalWorkload{{}},
		},
		wire.LocalRunStart{Name: "report-1", Job: "report", ID: "1", Epoch: 3, Run: []byte(`{}`)},
	} {
		decoded := reflect.New(reflect.TypeOf(message))
		empty, err := json.Marshal(decoded.Interface())
		if err != nil {
			t.Fatalf("encoding an empty %T: %v", message, err)
		}
		text, err := json.Marshal(message)
		if err != nil {
			t.Fatalf("encoding a %T: %v", message, err)
		}
		fmt.Fprintf(&encoded, "%T\n%s\n%s\n", message, empty, text)
		err = json.Unmarshal(text, decoded.Interface())
		if err != nil || !reflect.DeepEqual(decoded.Elem().Interface(), message) {
			t.Errorf("%s is read as %+v, %v", text, decoded.Elem(), err)
		}
	}
	fmt.Fprintln(&encoded, "events:", wire.LocalEventWorkload, wire.LocalEventDeleted, wire.LocalEventComponent,
		wire.LocalEventJob, wire.LocalEventJobDeleted, wire.LocalEventRun, wire.LocalEventRunDeleted,
		wire.LocalEventSynced)
	fmt.Fprintln(&encoded, "replicas:",
		wire.LocalStarting, wire.LocalReady, wire.LocalNotReady, wire.LocalStopping, wire.LocalBackoff)
	fmt.Fprintln(&encoded, "runs:",
		wire.LocalRunPending, wire.LocalRunRunning, wire.LocalRunRetrying, wire.LocalRunSucceeded, wire.LocalRunFailed)
	encoded.Write(pingLine(7))
	testkit.CompareGolden(t, "messages.txt", encoded.String())
}
