package synccall

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestMonitorGetsSuccessForHealthySleepingFunction(t *testing.T) {
	t.Parallel()
	set := replica.NewSet(loadreport.NewTracker())
	spec, problems := function.Parse("app", map[string]string{
		"SlimFaas/NoWakeUserAgents": "UptimeRobot=200,Pinger=204,Bot",
	})
	if problems.Err() != nil {
		t.Fatalf("parsing the annotations: %v", problems)
	}
	seq := uint64(0)
	applyRecord := func(record *wire.FunctionRecord) *replica.Function {
		seq++
		record.Name = "app"
		record.Version = &wire.Version{Epoch: 1, Seq: seq}
		set.Apply(record, &spec)
		f, _ := set.Get("app")
		return f
	}
	wantStatus := func(f *replica.Function, method, agent string, want int) {
		t.Helper()
		r := httptest.NewRequest(method, "/", nil)
		r.Header.Set("User-Agent", agent)
		w := httptest.NewRecorder()
		writeAsleepResponse(w, r, &httpapi.RequestInfo{Function: f})
		if markedAsleep := w.Header().Get("SlimFaas-Asleep") == "true"; w.Code != want || markedAsleep != (want < 300) {
			t.Errorf("%s by %s: %d %v, want %d", method, agent, w.Code, w.Header(), want)
		}
		if hasBody := w.Body.Len() > 0; hasBody != (want != 204) {
			t.Errorf("%s by %s has the body %q", method, agent, w.Body)
		}
	}
	const monitorAgent = "Mozilla/5.0+(compatible; UptimeRobot/2.0)"
	f := applyRecord(&wire.FunctionRecord{})
	wantStatus(f, "GET", monitorAgent, 200)
	wantStatus(f, "HEAD", monitorAgent, 200)
	wantStatus(f, "POST", monitorAgent, 503)
	wantStatus(f, "GET", "pinger", 204)
	wantStatus(f, "GET", "Googlebot", 503)

	oneReplica := func(state wire.ReplicaState, detail string) []*wire.Replica {
		return []*wire.Replica{{Name: "app-0", Instance: detail, State: state, Detail: detail}}
	}
	wantStatus(applyRecord(&wire.FunctionRecord{Problems: []string{"SlimFaas/Port"}}), "GET", monitorAgent, 503)
	wantStatus(applyRecord(&wire.FunctionRecord{Obstacles: []string{"no quota"}}), "GET", monitorAgent, 503)
	wantStatus(applyRecord(&wire.FunctionRecord{Replicas: oneReplica(wire.ReplicaState_REPLICA_STATE_STARTING, "")}),
		"GET",
		monitorAgent, 200)
	crashed := oneReplica(wire.ReplicaState_REPLICA_STATE_PENDING, "exit 1; crash 3")
	crashed[0].Cause = string(function.CauseCrashed)
	crashed[0].CrashCount = 3
	wantStatus(applyRecord(&wire.FunctionRecord{Replicas: crashed}), "GET", monitorAgent, 503)
	wantStatus(applyRecord(&wire.FunctionRecord{}), "GET", monitorAgent, 503) // scaled to zero after a failed start
	applyRecord(&wire.FunctionRecord{Replicas: oneReplica(wire.ReplicaState_REPLICA_STATE_READY, "")})
	wantStatus(applyRecord(&wire.FunctionRecord{}), "GET", monitorAgent, 200)
	if w := function.Warnings("app", map[string]string{"SlimFaas/NoWakeUserAgents": "a=200"}); len(w) > 0 {
		t.Error(strings.Join(w, "; "))
	}
}
