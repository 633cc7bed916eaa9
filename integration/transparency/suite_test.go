package transparency

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv("TRANSPARENCY_RECORDS"); dir != "" {
		a := &app{server: server(os.Getenv("TRANSPARENCY_SERVER")), recordDir: dir}
		a.startGate = os.Getenv("TRANSPARENCY_GATE")
		l, err := net.Listen("tcp", "127.0.0.1:"+os.Getenv("PORT"))
		if err != nil {
			panic(err)
		}
		a.serve(context.Background(), l)
	}
	os.Exit(m.Run())
}

func allScenarios(t *testing.T) []scenario {
	return slices.Concat(matrixScenarios(), limitScenarios(t), stopScenarios(),
		details(), preferScenarios(), tcpScenarios())
}

// TestTransparency runs all scenarios side by side, because they mostly wait.
func TestTransparency(t *testing.T) {
	t.Parallel()
	all := allScenarios(t)
	fx := newFixture(t)
	isDown := func(s scenario) bool { return s.state == controlDown }
	withoutControl := slices.DeleteFunc(slices.Clone(all), func(s scenario) bool { return !isDown(s) })
	withControl := slices.DeleteFunc(all, isDown)
	down := fx.start(t, withoutControl)
	down.Kill("scaler-0")
	down.Kill("queue-0")
	up := fx.start(t, append(withControl, stalledReadersScenario))

	batches := slices.Concat(down.batches(withoutControl), up.batches(withControl))
	slices.SortStableFunc(batches, func(a, b *batch) int { return cmp.Compare(b.planned(), a.planned()) })
	l := newLauncher(t)
	for _, b := range batches {
		l.launch(b)
	}
	t.Run(stalledReadersScenario.fullName(), up.checkMemory)
	l.running.Wait()
}

// compare compares a scenario through the edge with the same scenario without it.
func (b *batch) compare(t *testing.T, s scenario, e events) {
	b.waking.Do(func() {
		b.isSelected.Store(true)
		if s.needsBatch() && s.state != asleep {
			b.wake(t, s)
		}
	})
	if s.stop != "" {
		s.Gate = newID() + "-end"
	}
	ctx := b.watchdog.watch(t.Context(), b.planned())
	var busyCount atomic.Int32
	busyCount.Store(2)
	pause := func() {
		if busyCount.Add(-1) == 0 {
			e.onPause()
		}
	}
	through := trial{scenario: s, fixture: b.fixture, via: b.route(s), id: newID(), watchdog: &b.watchdog, events: e}
	through.onPause = sync.OnceFunc(pause)
	direct := through
	direct.id = newID()
	direct.events = events{onPause: sync.OnceFunc(pause), onWaiting: func() {}}
	direct.via = b.direct[s.server]
	if s.isolated {
		direct.via = b.startApp(t, s.server)
	}
	direct.via.host = through.via.host

	var others sync.WaitGroup
	var want observation
	others.Go(func() { want = direct.observe(ctx) })
	b.openCount.Add(1)
	whileOpen, ended := context.WithCancel(ctx)
	if s.stop != "" {
		others.Go(func() { b.holdDuringStop(whileOpen, through) })
	} else if s.state == restarting {
		others.Go(e.onArrival)
	}
	got := through.observe(ctx)
	b.openCount.Add(-1)
	ended()
	others.Wait()
	if !s.Abort && (strings.Contains(want[outcomesKey], "cut") || strings.Contains(want[outcomesKey], "hung")) {
		t.Fatalf("the scenario fails without the edge: %s %s", want[outcomesKey], want[errorKey])
	}
	for _, text := range s.forbiddenDifferences(want, got) {
		t.Error(text)
	}
	if t.Failed() && s.state != controlDown {
		_, explanation, _ := b.Get(0, "/explain/"+s.function())
		t.Logf("%.1000s", explanation)
	}
}
