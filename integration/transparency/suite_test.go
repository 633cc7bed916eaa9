package transparency

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/harness"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv("TRANSPARENCY_RECORDS"); dir != "" {
		a := &app{server: server(os.Getenv("TRANSPARENCY_SERVER")), recordDir: dir}
		a.awaitGate(context.Background(), os.Getenv("TRANSPARENCY_GATE"))
		l, err := net.Listen("tcp", "127.0.0.1:"+os.Getenv("PORT"))
		if err != nil {
			panic(err)
		}
		a.serve(context.Background(), l)
	}
	os.Exit(m.Run())
}

// TestTransparency runs all scenarios side by side, because they mostly wait.
func TestTransparency(t *testing.T) {
	all := slices.Concat(details(), limitScenarios(t))
	for _, c := range matrix() {
		all = append(all, c.scenario())
	}
	slices.SortStableFunc(all, func(a, b scenario) int { return int((b.duration() - a.duration()) / time.Second) })
	byState := map[state][]scenario{}
	for _, s := range all {
		byState[s.state] = append(byState[s.state], s)
	}
	fx := newFixture(t)
	down := fx.start(t, byState[controlDown])
	down.Kill("scaler-0")
	down.Kill("queue-0")
	all = slices.DeleteFunc(all, func(s scenario) bool { return s.state == controlDown })
	up := fx.start(t, append(all, stalledReadersScenario))

	var running sync.WaitGroup
	longCount := slices.IndexFunc(byState[warm], func(s scenario) bool { return s.duration() < outlasting*7/6 })
	up.launch(t, &running, byState[warm][:longCount])
	up.launch(t, &running, byState[asleep])
	fx.openGate(t, string(asleep))
	harness.Sleep(time.Second) // for the requests that were held
	up.launchAndDrain(t, &running, byState[draining])
	up.wake(t)
	up.launch(t, &running, byState[justWoken])
	down.launch(t, &running, byState[controlDown])
	up.launch(t, &running, byState[warm][longCount:])
	t.Run(stalledReadersScenario.fullName(), up.checkMemory)
	running.Wait()
}

// launch starts the scenarios one by one. Those that share an edge of their own run in turn.
func (st *stack) launch(t *testing.T, running *sync.WaitGroup, scenarios []scenario) {
	turns := map[string]chan struct{}{}
	for _, s := range scenarios {
		previous := turns[s.edgeEnv]
		done := make(chan struct{})
		if s.edgeEnv != "" {
			turns[s.edgeEnv] = done
		}
		running.Go(func() {
			defer close(done)
			if previous != nil {
				<-previous
			}
			st.run(t, s, newID())
		})
		yield(done)
	}
}

// yield waits until the machine has digested the start of a scenario. A burst of starts would make timers fire.
func yield(done <-chan struct{}) {
	const interval = 20 * time.Millisecond
	for range 20 {
		startedAt := time.Now()
		select {
		case <-done:
			return
		case <-time.After(interval):
		}
		if time.Since(startedAt) < interval*5/4 {
			return
		}
	}
}

// launchAndDrain pauses the functions when the requests have reached them, and only then lets the responses end.
func (st *stack) launchAndDrain(t *testing.T, running *sync.WaitGroup, scenarios []scenario) {
	var arriving sync.WaitGroup
	for _, s := range scenarios {
		s.Gate = string(draining)
		id := newID()
		ctx, ended := context.WithCancel(t.Context())
		running.Go(func() {
			defer ended()
			st.run(t, s, id)
		})
		arriving.Go(func() {
			_ = cluster.Poll(ctx, callerIdleTimeout, func() error {
				_, err := os.Stat(filepath.Join(st.dir, id))
				return err
			})
		})
		yield(ctx.Done())
	}
	arriving.Wait()
	for _, function := range functionsIn(draining) {
		if code, body, err := st.Do(0, http.MethodPut, "/pause/"+function, nil, nil); err != nil || code >= 300 {
			t.Errorf("pausing %s: %d %s %v", function, code, body, err)
		}
	}
	for _, function := range functionsIn(draining) {
		st.Eventually(hangMargin, function+" takes no new requests", func() error {
			code, body, err := st.Get(0, "/function/"+function)
			return harness.CheckStatus(code, http.StatusServiceUnavailable, body, err)
		})
	}
	running.Go(func() {
		harness.Sleep(2 * time.Second) // a drain that ignored these requests would have stopped the replicas by now
		st.openGate(t, string(draining))
	})
}

func (fx *fixture) openGate(t *testing.T, name string) {
	if err := os.WriteFile(filepath.Join(fx.dir, name), nil, 0o600); err != nil {
		t.Error(err)
	}
}

// wake returns as soon as the functions of the state justWoken are ready.
func (st *stack) wake(t *testing.T) {
	var waking sync.WaitGroup
	for _, function := range functionsIn(justWoken) {
		waking.Go(func() {
			code, body, err := st.Do(0, http.MethodPost, "/wake-function/"+function+"?wait=30s", nil, nil)
			if err != nil || code >= 300 {
				t.Errorf("waking %s: %d %s %v", function, code, body, err)
			}
		})
	}
	waking.Wait()
}

func functionsIn(state state) (names []string) {
	for _, server := range servers {
		names = append(names, scenario{setting: setting{server: server, state: state}}.function())
	}
	return names
}

// run compares a scenario through the edge with the same scenario without it.
func (st *stack) run(t *testing.T, s scenario, id string) {
	t.Run(s.fullName(), func(t *testing.T) {
		via := st.route(s)
		if s.startGate() == s.function() {
			defer time.AfterFunc(callerIdleTimeout/2, func() { st.openGate(t, s.function()) }).Stop()
		}
		direct := make(chan observation, 1)
		go func() {
			direct <- s.observe(t.Context(), route{address: st.direct[s.server].address, host: via.host}, st.dir, newID())
		}()
		got := s.observe(t.Context(), via, st.dir, id)
		want := <-direct
		if !s.Abort && (strings.Contains(want[outcomesKey], "cut") || strings.Contains(want[outcomesKey], "hung")) {
			t.Fatalf("the scenario fails without the edge: %s %s", want[outcomesKey], want[errorKey])
		}
		for _, text := range s.forbiddenDifferences(want, got) {
			t.Error(text)
		}
	})
}
