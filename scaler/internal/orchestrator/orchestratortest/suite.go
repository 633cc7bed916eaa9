// Package orchestratortest provides the conformance suites that every orchestrator driver must pass, and an
// in-memory orchestrator for tests of the scaler.
package orchestratortest

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Fixture is an orchestrator with functions reserved for one test.
type Fixture struct {
	Orchestrator orchestrator.Orchestrator
	// OneReplicaFunction and TwoReplicaFunction name functions that start at zero replicas, with ReplicasMin
	// 0 and ReplicasAtStart 1 and 2.
	OneReplicaFunction, TwoReplicaFunction string
	// GatedFunction is like TwoReplicaFunction, but after each wake its replicas become ready only once
	// OpenReadinessGate is called. It lets the suite observe a replica that has an address but is not ready,
	// which a kubelet may otherwise never report. Leave it empty if the orchestrator always shows that state.
	GatedFunction     string
	OpenReadinessGate func(t *testing.T)
	// SharedFilesFunction is like OneReplicaFunction, but its replicas write to the same files and are slow to stop.
	// It defaults to OneReplicaFunction.
	SharedFilesFunction string
	// LiveComponentName optionally names one of SlimFaas's own processes that is alive.
	LiveComponentName string
	// VictimsAreHints means that the orchestrator may ignore which replicas a scale-down asks to stop (its
	// Victims), as the ReplicaSet controller does.
	VictimsAreHints bool
	// InterruptWatch breaks the watch connection. If it is nil, that test is skipped.
	InterruptWatch func()
}

// Run runs the conformance suite for orchestrator.Orchestrator. It calls newFixture for each subtest.
func Run(t *testing.T, newFixture func(t *testing.T) Fixture) {
	t.Helper()
	for name, test := range map[string]func(*testing.T, Fixture, *Recorder){
		"the initial snapshot is complete":         testInitialSnapshot,
		"a wake starts ReplicasAtStart":            testWakeStartsReplicas,
		"waking an awake function changes nothing": testWakeIsIdempotent,
		"a wake with a stale revision conflicts":   testWakeConflict,
		"unknown functions are not found":          testUnknownFunction,
		"a scale with a stale revision conflicts":  testScaleConflict,
		"a stale epoch is refused":                 testStaleEpoch,
		"victims are stopped first":                testVictimsStopFirst,
		"scaling to zero stops every replica":      testScaleToZero,
		"replicas that share files never overlap":  testNoOverlapAfterSleep,
		"a broken watch resumes":                   testWatchResumes,
		"replica output can be read":               testReplicaOutput,
	} {
		t.Run(name, func(t *testing.T) {
			fixture := newFixture(t)
			recorder := StartRecorder(t, fixture.Orchestrator)
			test(t, fixture, recorder)
		})
	}
}

func testInitialSnapshot(t *testing.T, fixture Fixture, recorder *Recorder) {
	for _, name := range []string{fixture.OneReplicaFunction, fixture.TwoReplicaFunction} {
		workload := recorder.WaitForWorkload(t, name, "to be listed", func(orchestrator.Workload) bool { return true })
		if workload.DesiredReplicas != 0 || len(liveReplicaNames(workload)) != 0 {
			t.Errorf("%s should sleep at first: %+v", name, workload)
		}
		if workload.Annotations["SlimFaas/Function"] != "true" || workload.Kind == "" || workload.Revision == "" {
			t.Errorf("%s is incomplete: %+v", name, workload)
		}
	}
	if fixture.LiveComponentName != "" {
		recorder.WaitFor(t, fixture.LiveComponentName+" to be reported alive", func(r *Recorder) bool {
			return r.componentAlive[fixture.LiveComponentName]
		})
	}
}

func testWakeStartsReplicas(t *testing.T, fixture Fixture, recorder *Recorder) {
	name := cmp.Or(fixture.GatedFunction, fixture.TwoReplicaFunction)
	before := recorder.Get(t, name)
	scaled, err := fixture.Orchestrator.Wake(t.Context(), name, before.Revision, 2)
	if err != nil || scaled.DesiredReplicas != 2 || scaled.Revision == before.Revision {
		t.Fatalf("wake: %+v, %v", scaled, err)
	}
	if fixture.GatedFunction != "" {
		recorder.WaitForWorkload(t, name, "two starting replicas with their addresses", func(w orchestrator.Workload) bool {
			return countStarting(w) == 2
		})
		fixture.OpenReadinessGate(t)
	}
	after := recorder.WaitForWorkload(t, name, "two ready replicas", func(w orchestrator.Workload) bool {
		return w.Revision == scaled.Revision && w.DesiredReplicas == 2 && countReady(w) == 2
	})
	for _, replica := range after.Replicas {
		if replica.Host == "" || len(replica.Ports) == 0 || replica.Instance == "" || !replica.WasReady {
			t.Errorf("a ready replica is incomplete: %+v", replica)
		}
	}
	if !recorder.EverMatched(name, func(w orchestrator.Workload) bool { return countStarting(w) > 0 }) {
		t.Error("no replica was shown with its address before it was ready: edges could not probe it early")
	}
}

func testWakeIsIdempotent(t *testing.T, fixture Fixture, recorder *Recorder) {
	revision := recorder.Get(t, fixture.OneReplicaFunction).Revision
	first, err := fixture.Orchestrator.Wake(t.Context(), fixture.OneReplicaFunction, revision, 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, precondition := range []orchestrator.Revision{"", revision, first.Revision} {
		again, err := fixture.Orchestrator.Wake(t.Context(), fixture.OneReplicaFunction, precondition, 1)
		if conflict, ok := errors.AsType[*orchestrator.ConflictError](err); ok {
			again = conflict.Current
			err = nil
		}
		if err != nil || again.DesiredReplicas != 1 || again.Revision != first.Revision {
			t.Errorf("wake with precondition %q: %+v, %v; want the state of the first, %+v", precondition, again, err, first)
		}
	}
}

func testWakeConflict(t *testing.T, fixture Fixture, recorder *Recorder) {
	initial := recorder.Get(t, fixture.OneReplicaFunction)
	scaledUp := mustScale(t, fixture, fixture.OneReplicaFunction, 1, initial.Revision)
	scaledDown := mustScale(t, fixture, fixture.OneReplicaFunction, 0, scaledUp.Revision)
	_, err := fixture.Orchestrator.Wake(t.Context(), fixture.OneReplicaFunction, initial.Revision, 1)
	var conflict *orchestrator.ConflictError
	if !errors.As(err, &conflict) || conflict.Current != scaledDown {
		t.Fatalf("got %v, want a conflict that says %+v", err, scaledDown)
	}
}

func testReplicaOutput(t *testing.T, fixture Fixture, recorder *Recorder) {
	reader, ok := fixture.Orchestrator.(orchestrator.OutputReader)
	if !ok {
		t.Skip("the driver does not keep replica output")
	}
	mustScale(t, fixture, fixture.OneReplicaFunction, 1, recorder.Get(t, fixture.OneReplicaFunction).Revision)
	awake := recorder.WaitForWorkload(t, fixture.OneReplicaFunction, "a ready replica", func(
		w orchestrator.Workload,
	) bool {
		return countReady(w) == 1
	})
	options := logquery.Options{TailLines: 10}
	// A replica can be ready before it has printed its first line.
	testkit.Eventually(t, 10*time.Second, "the replica has a log", func() bool {
		err := reader.CopyReplicaOutput(t.Context(), io.Discard, fixture.OneReplicaFunction, "", options)
		return !errors.Is(err, orchestrator.ErrNotFound)
	})
	for _, replica := range []string{"", awake.Replicas[0].Name} {
		if err := reader.CopyReplicaOutput(t.Context(), io.Discard, fixture.OneReplicaFunction, replica,
			options); err != nil {
			t.Errorf("of replica %q: %v", replica, err)
		}
	}
	for function, replica := range map[string]string{
		"nobody-knows-me": "", fixture.OneReplicaFunction: "nobody-knows-me-0",
	} {
		if err := reader.CopyReplicaOutput(t.Context(), io.Discard, function, replica, options); !errors.Is(err,
			orchestrator.ErrNotFound) {
			t.Errorf("of replica %q of %s: %v", replica, function, err)
		}
	}
}

func testUnknownFunction(t *testing.T, fixture Fixture, _ *Recorder) {
	const unknownName = "nobody-knows-me"
	if _, err := fixture.Orchestrator.Wake(t.Context(), unknownName, "", 1); !errors.Is(err, orchestrator.ErrNotFound) {
		t.Errorf("wake: %v", err)
	}
	if _, err := fixture.Orchestrator.Scale(t.Context(),
		orchestrator.ScaleRequest{Function: unknownName, Replicas: 1, Epoch: 1}); !errors.Is(err, orchestrator.ErrNotFound) {
		t.Errorf("scale: %v", err)
	}
}

func testScaleConflict(t *testing.T, fixture Fixture, recorder *Recorder) {
	initial := recorder.Get(t, fixture.OneReplicaFunction)
	scaledUp := mustScale(t, fixture, fixture.OneReplicaFunction, 1, initial.Revision)
	_, err := fixture.Orchestrator.Scale(t.Context(), orchestrator.ScaleRequest{
		Function:   fixture.OneReplicaFunction,
		Replicas:   0,
		Epoch:      1,
		IfRevision: initial.Revision,
	})
	var conflict *orchestrator.ConflictError
	if !errors.As(err, &conflict) || conflict.Current != scaledUp {
		t.Fatalf("got %v, want a conflict that says %+v", err, scaledUp)
	}
}

func testStaleEpoch(t *testing.T, fixture Fixture, recorder *Recorder) {
	revision := recorder.Get(t, fixture.OneReplicaFunction).Revision
	scaledUp, err := fixture.Orchestrator.Scale(t.Context(), orchestrator.ScaleRequest{
		Function:   fixture.OneReplicaFunction,
		Replicas:   1,
		Epoch:      7,
		IfRevision: revision,
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = fixture.Orchestrator.Scale(t.Context(), orchestrator.ScaleRequest{
		Function:   fixture.OneReplicaFunction,
		Replicas:   0,
		Epoch:      6,
		IfRevision: scaledUp.Revision,
	})
	if !errors.Is(err, orchestrator.ErrStaleEpoch) {
		t.Errorf("got %v, want ErrStaleEpoch", err)
	}
	if _, err := fixture.Orchestrator.Wake(t.Context(), fixture.TwoReplicaFunction, "", 2); err != nil {
		t.Errorf("a wake has no epoch, and got %v", err)
	}
}

func testVictimsStopFirst(t *testing.T, fixture Fixture, recorder *Recorder) {
	scaledUp := mustScale(t, fixture, fixture.TwoReplicaFunction, 3, recorder.Get(t, fixture.TwoReplicaFunction).Revision)
	withThreeReplicas := recorder.WaitForWorkload(t, fixture.TwoReplicaFunction, "three ready replicas",
		func(w orchestrator.Workload) bool {
			return countReady(w) == 3
		})
	victim := liveReplicaNames(withThreeReplicas)[0]
	_, err := fixture.Orchestrator.Scale(t.Context(), orchestrator.ScaleRequest{
		Function:   fixture.TwoReplicaFunction,
		Replicas:   2,
		Victims:    []string{victim},
		Epoch:      1,
		IfRevision: scaledUp.Revision,
	})
	if err != nil {
		t.Fatal(err)
	}
	withTwoReplicas := recorder.WaitForWorkload(t, fixture.TwoReplicaFunction, "two replicas",
		func(w orchestrator.Workload) bool {
			return len(liveReplicaNames(w)) == 2
		})
	if slices.Contains(liveReplicaNames(withTwoReplicas), victim) && !fixture.VictimsAreHints {
		t.Errorf("victim %s was not stopped; remaining replicas: %v", victim, liveReplicaNames(withTwoReplicas))
	}
}

func testScaleToZero(t *testing.T, fixture Fixture, recorder *Recorder) {
	scaledUp := mustScale(t, fixture, fixture.OneReplicaFunction, 1, recorder.Get(t, fixture.OneReplicaFunction).Revision)
	recorder.WaitForWorkload(t, fixture.OneReplicaFunction, "a ready replica", func(w orchestrator.Workload) bool {
		return countReady(w) == 1
	})
	scaledDown := mustScale(t, fixture, fixture.OneReplicaFunction, 0, scaledUp.Revision)
	recorder.WaitForWorkload(t, fixture.OneReplicaFunction, "no replica", func(w orchestrator.Workload) bool {
		return w.DesiredReplicas == 0 && w.Revision == scaledDown.Revision && len(liveReplicaNames(w)) == 0
	})
}

func testNoOverlapAfterSleep(t *testing.T, fixture Fixture, recorder *Recorder) {
	name := cmp.Or(fixture.SharedFilesFunction, fixture.OneReplicaFunction)
	isReady := func(w orchestrator.Workload) bool { return countReady(w) == 1 }
	scaledUp := mustScale(t, fixture, name, 1, recorder.Get(t, name).Revision)
	recorder.WaitForWorkload(t, name, "a ready replica", isReady)
	mustScale(t, fixture, name, 0, scaledUp.Revision)
	recorder.WaitForWorkload(t, name, "the stop to begin", func(w orchestrator.Workload) bool {
		return len(liveReplicaNames(w)) == 0
	})
	testkit.Eventually(t, testkit.Deadline, "the wake is accepted", func() bool {
		_, err := fixture.Orchestrator.Wake(t.Context(), name, "", 1)
		if err != nil && !errors.Is(err, orchestrator.ErrReplicaStopping) {
			t.Fatal(err)
		}
		return err == nil
	})
	recorder.WaitForWorkload(t, name, "a new ready replica", isReady)
	overlaps := func(w orchestrator.Workload) bool {
		return len(liveReplicaNames(w)) > 0 && slices.ContainsFunc(w.Replicas, func(r orchestrator.Replica) bool {
			return r.Phase == orchestrator.TerminatingOrFailed && !r.HasEnded
		})
	}
	if recorder.EverMatched(name, overlaps) {
		t.Error("a new replica was created before the old one had exited")
	}
}

func testWatchResumes(t *testing.T, fixture Fixture, recorder *Recorder) {
	if fixture.InterruptWatch == nil {
		t.Skip("the watch of this orchestrator cannot be broken from outside")
	}
	revision := recorder.Get(t, fixture.OneReplicaFunction).Revision
	snapshotCount := recorder.SnapshotCount()
	fixture.InterruptWatch()
	recorder.WaitForSnapshotAfter(t, snapshotCount)
	recorder.mu.Lock()
	lostWatchCount := recorder.lostWatchCount
	recorder.mu.Unlock()
	if lostWatchCount == 0 {
		t.Error("Sink.WatchLost was not called")
	}
	scaledUp := mustScale(t, fixture, fixture.OneReplicaFunction, 1, revision)
	recorder.WaitForWorkload(t, fixture.OneReplicaFunction, "the change", func(w orchestrator.Workload) bool {
		return w.Revision == scaledUp.Revision
	})
}

func mustScale(
	t *testing.T, fixture Fixture, function string, replicas int, revision orchestrator.Revision,
) orchestrator.ScaleResult {
	t.Helper()
	scaled, err := fixture.Orchestrator.Scale(t.Context(), orchestrator.ScaleRequest{
		Function:   function,
		Replicas:   replicas,
		Epoch:      1,
		IfRevision: revision,
	})
	if err != nil || scaled.DesiredReplicas != replicas {
		t.Fatalf("scale %s to %d: %+v, %v", function, replicas, scaled, err)
	}
	return scaled
}

func countReady(w orchestrator.Workload) int {
	n := 0
	for _, replica := range w.Replicas {
		if replica.Phase == orchestrator.Ready {
			n++
		}
	}
	return n
}

// countStarting counts the replicas that have an address but are not ready yet.
func countStarting(w orchestrator.Workload) int {
	n := 0
	for _, replica := range w.Replicas {
		if replica.Phase == orchestrator.Starting && replica.Host != "" {
			n++
		}
	}
	return n
}

// liveReplicaNames returns the names of the replicas that are not terminating.
func liveReplicaNames(w orchestrator.Workload) []string {
	var names []string
	for _, replica := range w.Replicas {
		if replica.Phase != orchestrator.TerminatingOrFailed {
			names = append(names, replica.Name)
		}
	}
	return names
}

// Recorder is a Sink that records the current state and every published version of each workload.
type Recorder struct {
	mu             sync.Mutex
	changed        chan struct{} // closed at the next change
	workloads      map[string]orchestrator.Workload
	history        []orchestrator.Workload
	componentAlive map[string]bool
	snapshotCount  int
	lostWatchCount int
}

var _ orchestrator.Sink = (*Recorder)(nil)

// StartRecorder starts a watch into a new Recorder and waits for the initial snapshot. The watch stops when the test
// ends.
func StartRecorder(t *testing.T, driver orchestrator.Orchestrator) *Recorder {
	t.Helper()
	recorder := &Recorder{
		changed:        make(chan struct{}),
		workloads:      map[string]orchestrator.Workload{},
		componentAlive: map[string]bool{},
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := driver.Watch(ctx, recorder); ctx.Err() == nil {
			t.Errorf("the watch ended by itself: %v", err)
		}
	})
	t.Cleanup(func() { cancel(); wg.Wait() })
	recorder.WaitFor(t, "the initial snapshot", func(r *Recorder) bool { return r.snapshotCount > 0 })
	return recorder
}

// Reset implements orchestrator.Sink.
func (r *Recorder) Reset(workloads []orchestrator.Workload, components []orchestrator.Component) {
	r.applyChange(func() {
		r.snapshotCount++
		clear(r.workloads)
		clear(r.componentAlive)
		for _, workload := range workloads {
			r.workloads[workload.Name] = workload
			r.history = append(r.history, workload)
		}
		for _, component := range components {
			r.componentAlive[component.Name] = component.Alive
		}
	})
}

// WorkloadChanged implements orchestrator.Sink.
func (r *Recorder) WorkloadChanged(workload orchestrator.Workload) {
	r.applyChange(func() {
		r.workloads[workload.Name] = workload
		r.history = append(r.history, workload)
	})
}

// WorkloadDeleted implements orchestrator.Sink.
func (r *Recorder) WorkloadDeleted(key string) { r.applyChange(func() { delete(r.workloads, key) }) }

// ComponentChanged implements orchestrator.Sink.
func (r *Recorder) ComponentChanged(component orchestrator.Component) {
	r.applyChange(func() { r.componentAlive[component.Name] = component.Alive })
}

// WatchLost implements orchestrator.Sink.
func (r *Recorder) WatchLost(error) { r.applyChange(func() { r.lostWatchCount++ }) }

func (r *Recorder) applyChange(apply func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	apply()
	close(r.changed)
	r.changed = make(chan struct{})
}

// Get returns a workload's current state, waiting until it is listed.
func (r *Recorder) Get(t *testing.T, name string) orchestrator.Workload {
	t.Helper()
	return r.WaitForWorkload(t, name, "to be listed", func(orchestrator.Workload) bool { return true })
}

// SnapshotCount returns the number of snapshots received.
func (r *Recorder) SnapshotCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.snapshotCount
}

// WaitForSnapshotAfter waits until more than n snapshots have been received.
func (r *Recorder) WaitForSnapshotAfter(t *testing.T, n int) {
	t.Helper()
	r.WaitFor(t, "another snapshot", func(r *Recorder) bool { return r.snapshotCount > n })
}

// WaitUntilDeleted waits until a workload is not listed any more.
func (r *Recorder) WaitUntilDeleted(t *testing.T, name string) {
	t.Helper()
	r.WaitFor(t, name+" to be gone", func(r *Recorder) bool { _, known := r.workloads[name]; return !known })
}

// EverMatched reports whether any published version of a workload satisfied match.
func (r *Recorder) EverMatched(name string, match func(orchestrator.Workload) bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.history, func(w orchestrator.Workload) bool { return w.Name == name && match(w) })
}

// WaitForWorkload waits until a workload satisfies match, and returns it. description names the condition in
// the failure message.
func (r *Recorder) WaitForWorkload(
	t *testing.T, name, description string, match func(orchestrator.Workload) bool,
) orchestrator.Workload {
	t.Helper()
	var found orchestrator.Workload
	r.WaitFor(t, name+": "+description, func(r *Recorder) bool {
		workload, known := r.workloads[name]
		found = workload
		return known && match(workload)
	})
	return found
}

// WaitFor waits until condition, which is called with the lock held after each change, returns true.
func (r *Recorder) WaitFor(t *testing.T, description string, condition func(*Recorder) bool) {
	t.Helper()
	deadline := time.NewTimer(testkit.Deadline)
	defer deadline.Stop()
	for {
		r.mu.Lock()
		done, changed := condition(r), r.changed
		r.mu.Unlock()
		if done {
			return
		}
		select {
		case <-changed:
		case <-deadline.C:
			r.mu.Lock()
			defer r.mu.Unlock()
			t.Fatalf("timed out waiting for %s; the last state was %+v, components %v",
				description, r.workloads, r.componentAlive)
		}
	}
}
