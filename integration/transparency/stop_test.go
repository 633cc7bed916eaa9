package transparency

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
	"github.com/slimfaas/slimfaas/shared/util/unixsocket"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// A stopReason is why a replica must stop while an exchange is open.
type stopReason string

const (
	forSleep       stopReason = "sleep" // the exchange does not keep the function awake
	forScaleIn     stopReason = "scale-in"
	forAutoscaling stopReason = "autoscaling"
	forRestart     stopReason = "restart"
	forPause       stopReason = "pause"
	forGroup       stopReason = "group" // another member of its exclusive group is called

	// These have a scenario on each side of their timeout.
	forTimedPause   stopReason = "timed-pause"   // with pauseTimeout
	forWatch        stopReason = "watch"         // slimfaas up --watch has seen a file change
	forEdgeShutdown stopReason = "edge-shutdown" // it is the edge that stops
)

// leavesOneReplica reports whether one of two replicas stops.
func (r stopReason) leavesOneReplica() bool { return r == forScaleIn || r == forAutoscaling }

// delay returns how long SlimFaas may take before it begins the stop.
func (r stopReason) delay() time.Duration {
	if r == forAutoscaling {
		return time.Minute // with few calls, the autoscaler first fills its longest window
	}
	return 0
}

const (
	// outlastingSleep is longer than SCALER_IDLE_DRAIN_TIMEOUT, which must not limit a request.
	outlastingSleep = 33 * time.Second
	pauseTimeout    = 20 * time.Second
	// edgeDrain replaces the short EDGE_DRAIN that bin/local sets.
	edgeDrain = 20 * time.Second
)

// stopScenarios cross every reason for stopping with every exchange. The entrances and engines take turns.
func stopScenarios() (all []scenario) {
	for _, name := range slices.Sorted(maps.Keys(exchanges)) {
		settings := slices.DeleteFunc(cell(name, "fast", alone, engines), func(c combination) bool {
			return c.server != concurrent || c.state != justWoken
		})
		add := func(reason stopReason, pace string, change func(s *scenario)) {
			s := settings[len(all)%len(settings)].scenario()
			s.name = fmt.Sprintf("stop,%s,%s,%s", reason, name, pace)
			s.stopFor(reason)
			change(&s)
			s.batchName = fmt.Sprint(reason, pace, s.hold)
			if reason.leavesOneReplica() { // some of these go to the replica that stops
				s.member = s.request
				s.crowdSize = 5
				s.spacing = time.Millisecond
			}
			all = append(all, s)
		}
		for _, reason := range []stopReason{forSleep, forScaleIn, forAutoscaling, forRestart, forPause, forGroup} {
			if !exchanges[name].isStanding() {
				add(reason, "silent", silentRequest)
				continue
			}
			add(reason, "silent", silentStream)
			add(reason, "flowing", flowingStream)
		}
		add(forTimedPause, "below", func(s *scenario) { s.hold = pauseTimeout / 4 })
		add(forTimedPause, "above", func(s *scenario) { s.expectCut("drain timeout", 2*pauseTimeout) })
		if exchanges[name].isStanding() {
			add(forWatch, "silent", silentStream)
			add(forWatch, "flowing", flowingStream)
		} else {
			add(forWatch, "below", func(s *scenario) { s.hold = wire.WatchDrainTimeout / 10 })
			add(forWatch, "above", func(s *scenario) { s.expectCut("drain timeout", pauseTimeout) })
		}
	}
	upgrade := scenario{name: "stop,edge,upgrade", request: exchanges["upgrade"], setting: ordinary, protection: "edge stop"}
	edgeStops(&upgrade, int(edgeDrain/2))
	return append(append(all, upgrade), restartUnderLoad()...)
}

func (s *scenario) stopFor(reason stopReason) {
	s.stop = reason
	switch reason {
	case forSleep:
		s.annotations = []string{`SlimFaas/NoWakePaths: "/exchange,WS:/exchange"`}
		s.before = func(c *client) { c.do(request{target: "/awake"}) }
	case forAutoscaling:
		s.annotations = []string{`SlimFaas/Scale: '{"ReplicaMax": 2, "Target": {"Concurrency": 1000}, ` +
			`"Behavior": {"ScaleDown": {"StabilizationWindowSeconds": 0}}}'`}
	case forGroup:
		s.annotations = []string{`SlimFaas/ExclusiveMinStay: "1s"`, `SlimFaas/ExclusiveMaxWait: "1s"`}
	case forTimedPause:
		if s.isStanding() { // a pause closes a silent one before the timeout, as soon as its batch has no request left
			flowingStream(s)
		}
	}
}

// expectCut says that the protection must end the exchange within that time.
func (s *scenario) expectCut(protection string, within time.Duration) {
	s.protection = protection
	s.hold = within
}

// silentRequest is a request whose response pauses. It must not count as a standing connection, which would stay open
// only as long as the requests of its batch do.
func silentRequest(s *scenario) {
	s.hold = outlastingSleep
	switch {
	case s.stop == forSleep: // on one of NoWakePaths, a response without a length is an event stream
		s.Down.Chunked = false
	case s.stop == forGroup && s.isFeed(): // a silent feed is a standing connection, which TestBystander checks
		s.Down.Count = 200
		s.Down.Beat = time.Second
	}
}

// silentStream is a standing connection on which nothing happens. Only a scale-in waits for it.
func silentStream(s *scenario) {
	s.Up = flow{}
	s.Down.Count = 1
	s.hold = explicitTimeout
	switch s.stop {
	case forScaleIn, forAutoscaling:
	case forSleep:
		s.expectCut("standing connection", 2*outlastingSleep)
	default:
		s.expectCut("standing connection", 25*time.Second) // before any timeout would
	}
}

// flowingStream is a standing connection that carries a message each second. Only sleep and --watch close it.
func flowingStream(s *scenario) {
	s.Down.Count = 200
	s.Down.Beat = time.Second
	s.hold = explicitTimeout
	if s.stop == forSleep || s.stop == forWatch {
		s.expectCut("standing connection", 2*outlastingSleep)
	}
}

// restartUnderLoad has calls that arrive before, while and after the replica is replaced.
func restartUnderLoad() (all []scenario) {
	for _, name := range []string{"upload", "grpc-unary"} {
		s := scenario{
			name:      "restart-under-load," + name,
			batchName: "restart-under-load",
			request:   exchanges[name],
			member:    exchanges[name],
			crowdSize: 100,
			spacing:   30 * time.Millisecond,
			setting:   setting{byHost, eventLoop, crowd, concurrent, restarting},
		}
		all = append(all, onEachEngine(s, engines...)...)
	}
	return all
}

// silenceDuringPause is an event stream that pauses between its messages while its replica drains.
func silenceDuringPause(s *scenario, d int) {
	s.request = exchanges["sse"]
	s.state = justWoken
	s.stop = forPause
	s.Down.Count = 200
	s.Down.Beat = time.Duration(d)
	s.hold = explicitTimeout
	if s.protection != "" {
		s.hold = 25 * time.Second
	}
}

// edgeStops is an exchange that continues for that long after its edge has been told to stop.
func edgeStops(s *scenario, d int) {
	s.state = controlDown // that stack is small, and each of these scenarios adds an edge
	s.stop = forEdgeShutdown
	s.Down = oneMessage
	s.hold = time.Duration(d)
}

// holdDuringStop lets the response end only some time after the stop has begun. ctx ends with the exchange.
func (b *batch) holdDuringStop(ctx context.Context, s trial) {
	defer b.openGate(s.Gate)
	for runs := 0; runs == 0; runs, _ = readRecord(b.dir, s.id) {
		if !notify.Sleep(ctx, 100*time.Millisecond) {
			return
		}
	}
	s.onArrival()
	select {
	case <-b.stopped:
		notify.Sleep(ctx, s.hold)
	case <-ctx.Done():
	}
}

// noteArrival begins the stop once all scenarios have reached the application.
func (b *batch) noteArrival(t *testing.T) {
	s := b.scenarios[0]
	if b.underWay.Add(-1) > 0 || !b.isSelected.Load() {
		return
	}
	defer close(b.stopped)
	defer b.watchdog.noteProgress()
	if s.stop == "" {
		if s.state == restarting {
			b.beginStop(t, s, forRestart)
		}
		return
	}
	b.beginStop(t, s, s.stop)
	b.watchdog.noteProgress()
	if s.stop != forEdgeShutdown && s.stop != forWatch { // the scaler runs neither drain
		if err := b.awaitDrain(t.Context(), s); err != nil {
			t.Errorf("%s: the replica has not begun to drain: %v", s.fullName(), err)
		}
	}
}

func (st *stack) beginStop(t *testing.T, s scenario, reason stopReason) {
	switch reason {
	case forScaleIn:
		st.operate(t, http.MethodPut, "/scale/"+s.function(), `{"Replicas": 1, "ForSeconds": 600}`)
	case forAutoscaling: // it takes over when the operator's count expires
		st.operate(t, http.MethodPut, "/scale/"+s.function(), `{"Replicas": 2, "ForSeconds": 1}`)
	case forWatch:
		st.restartAsWatch(t, s.function())
	case forRestart:
		st.operate(t, http.MethodPost, "/restart/"+s.function(), "")
	case forPause:
		st.operate(t, http.MethodPut, "/pause/"+s.function(), "")
	case forTimedPause:
		st.operate(t, http.MethodPut, fmt.Sprintf("/pause/%s?timeout=%.0f", s.function(), pauseTimeout.Seconds()), "")
	case forGroup:
		st.operate(t, http.MethodPost, "/wake-function/"+s.rival(), "")
	case forEdgeShutdown:
		st.With(t).Signal(fmt.Sprint("edge-", st.edgeIndex(s)), syscall.SIGTERM)
	}
}

// restartAsWatch sends the request that slimfaas up --watch sends for a changed file.
func (st *stack) restartAsWatch(t *testing.T, function string) {
	token, err := secretfile.Read(filepath.Join(st.State, "secrets"), keygen.AgentTokenFile)
	if err != nil {
		t.Error(err)
		return
	}
	body, _ := json.Marshal(wire.LocalRestart{Function: function})
	req, _ := http.NewRequestWithContext(t.Context(), "POST", "http://local"+wire.LocalPathRestart, bytes.NewReader(body))
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := unixsocket.NewTransport(filepath.Join(st.State, wire.LocalSocket)).RoundTrip(req)
	if err != nil {
		t.Errorf("restarting %s: %v", function, err)
		return
	}
	defer resp.Body.Close()
	var result wire.LocalScaled
	if err := json.NewDecoder(resp.Body).Decode(&result); err != nil || result.Error != "" {
		t.Errorf("restarting %s: %v %s", function, err, result.Error)
	}
}

// rival returns the other member of the exclusive group of the scenario's function.
func (s scenario) rival() string { return s.function() + "-rival" }

// awaitDrain returns when the scaler says that a replica drains, or when the exchanges have been ended.
func (b *batch) awaitDrain(ctx context.Context, s scenario) error {
	return cluster.Await(ctx, 2*hangMargin+s.stop.delay(), func() error {
		notify.Sleep(ctx, 500*time.Millisecond) // an explanation is costly
		if b.openCount.Load() == 0 {
			return nil
		}
		var explanation struct{ Replicas struct{ Ready, Draining int } }
		_, body, err := b.Get(0, "/explain/"+s.function())
		if err != nil {
			return err
		}
		_ = json.Unmarshal(body, &explanation)
		// If an edge learns of the second replica late, that one gets no exchange, and stops at once.
		hasStoppedIdle := s.stop.leavesOneReplica() && explanation.Replicas.Ready == 1
		if explanation.Replicas.Draining == 0 && !hasStoppedIdle {
			return fmt.Errorf("%.1000s", body)
		}
		return nil
	})
}
