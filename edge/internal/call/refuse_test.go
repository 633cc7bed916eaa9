package call

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestMonitorGetsSuccessForHealthySleepingFunction(t *testing.T) {
	t.Parallel()
	set := replica.NewSet(load.NewTracker())
	spec, problems := function.Parse("app", map[string]string{
		"SlimFaas/NoWakeUserAgents": "UptimeRobot=200,Pinger=204,Bot",
	})
	if problems.Err() != nil {
		t.Fatal(problems)
	}
	seq := uint64(0)
	put := func(record *wire.FunctionRecord) *replica.Function {
		seq++
		record.Name, record.Version = "app", &wire.Version{Epoch: 1, Seq: seq}
		set.Apply(record, &spec)
		f, _ := set.Get("app")
		return f
	}
	check := func(f *replica.Function, method, agent string, want int) {
		t.Helper()
		r := httptest.NewRequest(method, "/", nil)
		r.Header.Set("User-Agent", agent)
		w := httptest.NewRecorder()
		writeAsleep(w, r, f)
		if markedAsleep := w.Header().Get("SlimFaas-Asleep") == "true"; w.Code != want || markedAsleep != (want < 300) {
			t.Errorf("%s by %s: %d %v, want %d", method, agent, w.Code, w.Header(), want)
		}
		if has := w.Body.Len() > 0; has != (want != 204) {
			t.Errorf("%s by %s has the body %q", method, agent, w.Body)
		}
	}
	const monitor = "Mozilla/5.0+(compatible; UptimeRobot/2.0)"
	f := put(&wire.FunctionRecord{})
	check(f, "GET", monitor, 200)
	check(f, "HEAD", monitor, 200)
	check(f, "POST", monitor, 503)
	check(f, "GET", "pinger", 204)
	check(f, "GET", "Googlebot", 503)

	oneReplica := func(state wire.ReplicaState, detail string) []*wire.Replica {
		return []*wire.Replica{{Name: "app-0", Instance: detail, State: state, Detail: detail}}
	}
	check(put(&wire.FunctionRecord{Problems: []string{"SlimFaas/Port"}}), "GET", monitor, 503)
	check(put(&wire.FunctionRecord{Obstacles: []string{"no quota"}}), "GET", monitor, 503)
	check(put(&wire.FunctionRecord{Replicas: oneReplica(wire.ReplicaState_REPLICA_STATE_STARTING, "")}), "GET",
		monitor, 200)
	check(put(&wire.FunctionRecord{Replicas: oneReplica(wire.ReplicaState_REPLICA_STATE_PENDING, "exit 1; crash 3")}),
		"GET", monitor, 503)
	check(put(&wire.FunctionRecord{}), "GET", monitor, 503) // scaled to zero after a failed start
	put(&wire.FunctionRecord{Replicas: oneReplica(wire.ReplicaState_REPLICA_STATE_READY, "")})
	check(put(&wire.FunctionRecord{}), "GET", monitor, 200)
	if w := function.Warnings("app", map[string]string{"SlimFaas/NoWakeUserAgents": "a=200"}); len(w) > 0 {
		t.Error(strings.Join(w, "; "))
	}
}
