package follow_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide/follow"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	idleTimeout = 5 * time.Minute
	callTimeout = 2 * time.Minute
)

// fixture is a namespace with the sleeping function web, and four followers of which off is at zero by its owner.
type fixture struct {
	follow.Input
	state             follow.State
	web               *follow.Function
	db, api, consumer *follow.Follower
}

// newFixture returns a namespace whose followers run, and which the leader has watched for an hour.
func newFixture() *fixture {
	f := &fixture{
		db:       &follow.Follower{Name: "db", IsStatefulSet: true, HasService: true},
		api:      &follow.Follower{Name: "api", HasService: true},
		consumer: &follow.Follower{Name: "consumer"},
	}
	off := &follow.Follower{Name: "off", HasService: true}
	f.Input = follow.Input{
		Namespace: &follow.Namespace{Followers: []*follow.Follower{f.db, f.api, f.consumer, off}},
		Now:       time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC),
		Functions: []follow.Function{{Name: "web", CanWake: true, IdleTimeout: idleTimeout}},
	}
	f.web = &f.Functions[0]
	run(1, f.db, f.api, f.consumer)
	f.decideAfter(0)
	f.Now = f.Now.Add(time.Hour)
	return f
}

func run(readyReplicas int, followers ...*follow.Follower) {
	for _, f := range followers {
		f.Replicas, f.ReadyReplicas, f.IsAsleep, f.HasPods = 2, readyReplicas, false, true
	}
}

func sleep(followers ...*follow.Follower) {
	for _, f := range followers {
		f.Replicas, f.ReadyReplicas, f.IsAsleep, f.HasPods = 0, 0, true, false
	}
}

func (f *fixture) wakeWeb() { f.web.IsActive, f.web.WokeAt = true, f.Now }

func (f *fixture) decideAfter(d time.Duration) follow.Decision {
	f.Now = f.Now.Add(d)
	return f.state.Decide(f.Input)
}

func names(followers []*follow.Follower) string {
	var list []string
	for _, f := range followers {
		list = append(list, f.Name)
	}
	return strings.Join(list, " ")
}

func (f *fixture) expectActions(t *testing.T, after time.Duration, when, wantWake, wantSleep string) follow.Decision {
	t.Helper()
	d := f.decideAfter(after)
	if names(d.Wake) != wantWake || names(d.Sleep) != wantSleep {
		t.Errorf("%s: wakes %q and stops %q (%s), want %q and %q",
			when, names(d.Wake), names(d.Sleep), d.Reason, wantWake, wantSleep)
	}
	return d
}

func (f *fixture) expectAwaited(t *testing.T, after time.Duration, when string, want ...string) {
	t.Helper()
	d := f.decideAfter(after)
	for i := range want {
		want[i] = "follower " + want[i]
	}
	if got := d.Awaited(f.Now, callTimeout); !slices.Equal(got, want) {
		t.Errorf("%s: calls wait for %q, want %q", when, got, want)
	}
}

func TestStatefulSetsStopAfterThePodsOfDeployments(t *testing.T) {
	f := newFixture()
	f.ScaleDownBlocker = "the queue is unreachable"
	f.expectActions(t, 0, "while nothing may scale down", "", "")
	f.ScaleDownBlocker = ""
	f.expectActions(t, 0, "at first", "", "api consumer")
	sleep(f.api, f.consumer)
	f.consumer.HasPods = true
	f.expectActions(t, 0, "before a pod is deleted", "", "")
	f.consumer.HasPods, f.consumer.ExitDeadline = false, f.Now.Add(40*time.Second)
	f.expectActions(t, 39*time.Second, "while it exits", "", "")
	f.expectActions(t, time.Second, "at its deadline", "", "db")
}

func TestWhatWakesFollowers(t *testing.T) {
	for wantReason, change := range map[string]func(*fixture){
		"the function web is awake":   (*fixture).wakeWeb,
		"an operator keeps":           func(f *fixture) { f.KeepsAllAwake = true },
		"nothing could wake":          func(f *fixture) { f.web.CanWake = false },
		"it has no function":          func(f *fixture) { f.Functions = nil },
		"the Job migrate has":         func(f *fixture) { f.Job = "migrate" },
		"api was created, changed or": func(f *fixture) { f.api.ChangedAt = f.Now },
		"api: its rollout":            func(f *fixture) { f.api.StayAwakeReason = "its rollout is unfinished" },
		"api: something keeps":        func(f *fixture) { f.api.ResetWarning = "something keeps resetting it" },
	} {
		f := newFixture()
		sleep(f.db, f.api, f.consumer)
		f.expectActions(t, 0, "asleep", "", "")
		change(f)
		d := f.expectActions(t, 0, wantReason, "db api consumer", "")
		if !strings.Contains(d.Reason, wantReason) {
			t.Errorf("reason = %q, want one with %q", d.Reason, wantReason)
		}
		if want := len(f.Functions) == 0 || f.api.ResetWarning != ""; (len(d.Warnings) == 1) != want {
			t.Errorf("%s: warnings = %v, want one: %t", wantReason, d.Warnings, want)
		}
	}
}

func TestFollowersStayForTheLongestIdleTimeout(t *testing.T) {
	for event, happen := range map[string]func(*fixture){
		"a Job":        func(f *fixture) { f.Job = "migrate" },
		"a change":     func(f *fixture) { f.api.ChangedAt = f.Now },
		"a new leader": func(f *fixture) { f.state = follow.State{} },
	} {
		f := newFixture()
		f.Functions = append(f.Functions, follow.Function{Name: "admin", CanWake: true, IdleTimeout: time.Minute})
		happen(f)
		f.decideAfter(0)
		f.Job = ""
		f.expectActions(t, idleTimeout-time.Second, "within the timeout after "+event, "", "")
		f.expectActions(t, time.Second, "at the timeout after "+event, "", "api consumer")
	}
}

func TestUnreadyFollowerDelaysTheSleepForAnHour(t *testing.T) {
	for event, happen := range map[string]func(*fixture){
		"a change":                      func(f *fixture) { f.api.ChangedAt = f.Now },
		"an edit before the new leader": func(f *fixture) { f.api.EditedAt, f.state = f.Now, follow.State{} },
	} {
		f := newFixture()
		run(0, f.api)
		happen(f)
		if d := f.expectActions(t, 0, "at "+event, "", ""); len(d.Warnings) > 0 {
			t.Errorf("at %s: warnings = %v, want none while there is another reason", event, d.Warnings)
		}
		d := f.expectActions(t, time.Hour-time.Second, "within an hour after "+event, "", "")
		if len(d.Warnings) != 1 || d.Warnings[0].Kind != wire.WarningKind_WARNING_KIND_FOLLOWER_UNREADY ||
			!strings.HasPrefix(d.Warnings[0].Text, "api has no ready pod") {
			t.Errorf("after %s: warnings = %v, want one that api has no ready pod", event, d.Warnings)
		}
		f.expectActions(t, time.Second, "an hour after "+event, "", "api consumer")
	}
}

func TestDelayEndsWithAReadyPodAndWakesNothing(t *testing.T) {
	f := newFixture()
	run(0, f.api)
	f.api.EditedAt = f.Now
	sleep(f.consumer)
	f.expectActions(t, idleTimeout, "while api is not ready", "", "")
	run(1, f.api)
	f.expectActions(t, 0, "once it is ready", "", "api")
	sleep(f.api)
	f.expectActions(t, 0, "once it sleeps", "", "db")
}

func TestStatefulSetThatTheSleepMakesUnreadyDelaysNothing(t *testing.T) {
	f := newFixture()
	f.db.EditedAt = f.Now
	f.expectActions(t, idleTimeout, "after the idle timeout", "", "api consumer")
	sleep(f.api)
	sleep(f.consumer)
	run(0, f.db)
	f.expectActions(t, 0, "once the Deployments sleep", "", "db")
}

func TestNamespaceWithOnlyStoppedFollowersIsReported(t *testing.T) {
	db := &follow.Follower{Name: "db.v2.staging", Kind: "StatefulSet", HasService: true}
	worker := &follow.Follower{Name: "worker.staging", Kind: "Deployment"}
	for name, c := range map[string]struct {
		followers []*follow.Follower
		want      string
	}{
		"all stopped":   {[]*follow.Follower{worker, db}, "statefulset/db.v2"},
		"no Service":    {[]*follow.Follower{worker}, ""},
		"one is asleep": {[]*follow.Follower{db, {IsAsleep: true}}, ""},
		"one runs":      {[]*follow.Follower{db, {Replicas: 1}}, ""},
		"no followers":  {nil, ""},
	} {
		f := newFixture()
		f.Followers = c.followers
		if got := f.decideAfter(0).Stopped; got != c.want {
			t.Errorf("%s: Stopped = %q, want %q", name, got, c.want)
		}
	}
}

func TestNewLeaderWakesNoFollower(t *testing.T) {
	f := newFixture()
	sleep(f.api)
	f.state = follow.State{}
	f.expectActions(t, 0, "in the middle of a scale-down", "", "")
}

func TestCallsWaitUntilServicesLeadToTheFollowers(t *testing.T) {
	f := newFixture()
	f.expectAwaited(t, 0, "once they are to sleep", "db", "api")
	f.IsStopping = true
	f.wakeWeb()
	f.expectAwaited(t, 0, "while they still look ready", "db", "api")
	f.IsStopping = false
	run(0, f.db, f.api, f.consumer)
	run(1, f.db)
	f.expectAwaited(t, time.Second, "once db is ready", "api")
	run(1, f.api)
	f.expectAwaited(t, time.Second, "once api is ready", "api")
	f.expectAwaited(t, 2*time.Second, "once its Service has endpoints")
	run(0, f.api)
	f.expectAwaited(t, time.Second, "after a later crash")
}

func TestBrokenFollowerHoldsCallsForHalfOfTheirTimeout(t *testing.T) {
	f := newFixture()
	sleep(f.db, f.api, f.consumer)
	f.expectAwaited(t, time.Hour, "asleep", "db", "api")
	f.wakeWeb()
	run(1, f.db)
	run(0, f.api)
	f.expectAwaited(t, callTimeout/2-time.Second, "before the limit", "api")
	f.Functions = append(f.Functions, follow.Function{Name: "admin", IsActive: true, WokeAt: f.Now})
	f.expectAwaited(t, time.Second, "at the limit, although another function has woken since")
	f.state = follow.State{}
	f.expectAwaited(t, 0, "under a new leader")
}
