package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// wakeTimeline holds the times of one cold start, observed from outside SlimFaas. A zero time has not
// happened yet.
type wakeTimeline struct {
	sentAt, firstByteAt                      time.Time // seen by the caller
	scaledAt, ipAssignedAt, probeSucceededAt time.Time // seen by the Deployment watch, the pod watch and the prober
	replicaChanges                           int       // number of changes to spec.replicas
	serverTiming                             string    // the response's Server-Timing header
}

// wakeObserver records wake timelines. It watches Deployments and pods, and probes each new pod every 5 ms.
type wakeObserver struct {
	t         *testing.T
	api       *apiClient
	mu        sync.Mutex
	timelines map[string]*wakeTimeline
	probedIPs map[string]bool
	probes    sync.WaitGroup
	// initialRetransmits is the edges' TCP retransmission count when the observer was created.
	initialRetransmits int
}

func newWakeObserver(t *testing.T, prefixes ...string) *wakeObserver {
	t.Helper()
	api := newAPIClient(t)
	o := &wakeObserver{
		t:                  t,
		api:                api,
		timelines:          map[string]*wakeTimeline{},
		probedIPs:          map[string]bool{},
		initialRetransmits: edgeRetransmits(t),
	}
	isObserved := func(name string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	}
	replicasByDeployment := map[string]int{}
	api.watch(t, "/apis/apps/v1/namespaces/"+namespace+"/deployments?watch=1", func(
		at time.Time, _ string, raw json.RawMessage,
	) {
		var d struct {
			Metadata struct{ Name string }
			Spec     struct{ Replicas int }
		}
		if json.Unmarshal(raw, &d) != nil || !isObserved(d.Metadata.Name) {
			return
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		old, known := replicasByDeployment[d.Metadata.Name]
		replicasByDeployment[d.Metadata.Name] = d.Spec.Replicas
		if timeline := o.timelines[d.Metadata.Name]; timeline != nil && known && old != d.Spec.Replicas {
			timeline.replicaChanges++
			if timeline.scaledAt.IsZero() && d.Spec.Replicas > 0 {
				timeline.scaledAt = at
			}
		}
	})
	api.watch(t, "/api/v1/namespaces/"+namespace+"/pods?watch=1", func(at time.Time, _ string, raw json.RawMessage) {
		var p struct {
			Metadata struct{ Labels map[string]string }
			Status   struct{ PodIP string }
		}
		if json.Unmarshal(raw, &p) != nil || p.Status.PodIP == "" || !isObserved(p.Metadata.Labels["app"]) {
			return
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		timeline := o.timelines[p.Metadata.Labels["app"]]
		if timeline == nil || o.probedIPs[p.Status.PodIP] || !timeline.ipAssignedAt.IsZero() {
			return
		}
		o.probedIPs[p.Status.PodIP] = true
		timeline.ipAssignedAt = at
		o.probes.Go(func() { o.probeUntilHealthy(timeline, p.Status.PodIP) })
	})
	t.Cleanup(o.probes.Wait)
	return o
}

func (o *wakeObserver) probeUntilHealthy(timeline *wakeTimeline, ip string) {
	prober := &http.Client{Timeout: 50 * time.Millisecond}
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
		// Try a bare connection first. Most attempts fail, and twenty HTTP probers would use a third of a
		// CPU.
		conn, err := net.DialTimeout("tcp", ip+":8080", 50*time.Millisecond)
		if err != nil {
			continue
		}
		_ = conn.Close()
		resp, err := prober.Get("http://" + ip + ":8080/health")
		if err != nil {
			continue
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		if resp.StatusCode == http.StatusOK {
			o.mu.Lock()
			timeline.probeSucceededAt = time.Now()
			o.mu.Unlock()
			return
		}
	}
}

// measureWake calls a sleeping function and returns its timeline.
func (o *wakeObserver) measureWake(function string) (*wakeTimeline, error) {
	timeline := &wakeTimeline{}
	o.mu.Lock()
	o.timelines[function] = timeline
	o.mu.Unlock()
	trace := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{
		WroteHeaders:         func() { o.mu.Lock(); timeline.sentAt = time.Now(); o.mu.Unlock() },
		GotFirstResponseByte: func() { o.mu.Lock(); timeline.firstByteAt = time.Now(); o.mu.Unlock() },
	})
	request, err := http.NewRequestWithContext(trace, http.MethodGet, publicURL()+"/function/"+function+"/hello/x", nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned %d", function, resp.StatusCode)
	}
	timeline.serverTiming = resp.Header.Get("Server-Timing")
	return timeline, nil
}

// createSleepingFunctions deploys n functions with zero replicas and waits until an edge knows them.
func createSleepingFunctions(t *testing.T, prefix string, n int) (names []string) {
	t.Helper()
	var manifest strings.Builder
	for i := range n {
		name := fmt.Sprintf("%s%d", prefix, i)
		names = append(names, name)
		manifest.WriteString(functionManifest("Deployment", name, "TimeoutSecondBeforeSetReplicasMin", "600"))
	}
	applyManifest(t, manifest.String())
	t.Cleanup(func() {
		_, _ = tryKubectl(context.WithoutCancel(t.Context()), "",
			append([]string{"delete", "deployment", "-n", namespace, "--wait=false"}, names...)...)
	})
	for _, name := range names {
		eventually(t, 10*time.Second, name+" is known", func() error {
			status, body, _, err := sendRequest(http.MethodGet, "/status-function/"+name, nil, "")
			if err == nil && status != http.StatusOK {
				err = fmt.Errorf("%d %s", status, body)
			}
			return err
		})
	}
	return names
}

// unschedulableManifest returns an ordinary Deployment whose pods fit no node.
func unschedulableManifest(name string) string {
	return fmt.Sprintf(`---
apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: 0
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      nodeSelector: {fits: nothing}
      containers: [{name: none, image: none}]
`, name)
}

// createBaselineDeployments creates Deployments that the test scales itself after each wake, to measure the
// API server's latency at that moment.
func createBaselineDeployments(t *testing.T, prefix string, n int) (names []string) {
	t.Helper()
	var manifest strings.Builder
	for i := range n {
		names = append(names, fmt.Sprintf("%s%d", prefix, i))
		manifest.WriteString(unschedulableManifest(names[i]))
	}
	applyManifest(t, manifest.String())
	t.Cleanup(func() {
		_, _ = tryKubectl(context.WithoutCancel(t.Context()), "",
			append([]string{"delete", "deployment", "-n", namespace, "--wait=false"}, names...)...)
	})
	return names
}

// measureDirectScale sends the scale request that the scaler would send, and waits until the watch reports
// it.
func (o *wakeObserver) measureDirectScale(deployment string) (*wakeTimeline, error) {
	timeline := &wakeTimeline{sentAt: time.Now()}
	o.mu.Lock()
	o.timelines[deployment] = timeline
	o.mu.Unlock()
	err := o.api.patch(o.t.Context(), "/apis/apps/v1/namespaces/"+namespace+"/deployments/"+deployment+"/scale",
		`{"spec":{"replicas":1}}`)
	if err != nil {
		return nil, err
	}
	eventually(o.t, 10*time.Second, deployment+" is seen scaled", func() error {
		o.mu.Lock()
		defer o.mu.Unlock()
		if timeline.scaledAt.IsZero() {
			return errNotYet
		}
		return nil
	})
	return timeline, nil
}

// percentile returns the p-th percentile by the nearest-rank method. This module avoids depending on testkit,
// which has the same function.
func percentile(durations []time.Duration, p int) time.Duration {
	sorted := slices.Sorted(slices.Values(durations))
	return sorted[max((len(sorted)*p+99)/100-1, 0)]
}

// On a single machine the API server accounts for most of the time to scale up. A wake may therefore take
// maxRatio times as long as a direct scale request, plus ratioSlack. Full runs also enforce absolute limits.
const (
	maxRatio   = 4
	ratioSlack = 10 * time.Millisecond
)

// checkLatencies logs the latencies of the wakes and checks them against their limits and against baseline,
// which may be nil.
func (o *wakeObserver) checkLatencies(t *testing.T, description string, wakes, baseline []*wakeTimeline) {
	t.Helper()
	for _, timeline := range wakes { // the response can arrive before the watch events
		eventually(t, 10*time.Second, description+": the watches have seen it", func() error {
			o.mu.Lock()
			defer o.mu.Unlock()
			if timeline.scaledAt.IsZero() || timeline.ipAssignedAt.IsZero() {
				return errNotYet
			}
			return nil
		})
	}
	o.probes.Wait()
	var scaleUpDelays, releaseDelays, responseDelays, coldStartTimes, direct []time.Duration
	for _, timeline := range baseline {
		direct = append(direct, timeline.scaledAt.Sub(timeline.sentAt))
	}
	for _, timeline := range wakes {
		scaleUpDelays = append(scaleUpDelays, timeline.scaledAt.Sub(timeline.sentAt))
		reachableAt := timeline.ipAssignedAt
		if timeline.probeSucceededAt.After(reachableAt) {
			reachableAt = timeline.probeSucceededAt
		}
		edgeWait, err := parseEdgeWait(timeline.serverTiming)
		if err != nil {
			t.Fatal(err)
		}
		releaseDelays = append(releaseDelays, max(timeline.sentAt.Add(edgeWait).Sub(reachableAt), 0))
		responseDelays = append(responseDelays, max(timeline.firstByteAt.Sub(reachableAt), 0))
		coldStartTimes = append(coldStartTimes, timeline.firstByteAt.Sub(timeline.sentAt))
		if timeline.replicaChanges != 1 {
			t.Errorf("%s: spec.replicas changed %d times in one wake", description, timeline.replicaChanges)
		}
	}
	// With few samples the p95 is the slowest call. While pods come and go, the network drops a packet in
	// every few hundred responses, which adds 210 ms. One outlier is therefore excused for each
	// retransmission by the edges.
	retransmits := edgeRetransmits(t) - o.initialRetransmits
	t.Logf("figure %s: the edges sent %d packets again", description, retransmits)
	for _, measurement := range []struct {
		name                  string
		durations             []time.Duration
		medianLimit, p95Limit time.Duration
		checkMedian, checkP95 bool // which limits to enforce; checkP95 needs checkMedian
	}{
		{"request → spec.replicas", scaleUpDelays, 15 * time.Millisecond, 50 * time.Millisecond, isFullRun(), true},
		{"the same change sent by the test → spec.replicas", direct, 0, 0, false, false},
		{"reachable → released by the edge", releaseDelays, 25 * time.Millisecond, 70 * time.Millisecond, true, true},
		{"reachable → first byte", responseDelays, 25 * time.Millisecond, 70 * time.Millisecond, true, isFullRun()},
		{"reachable → first byte, without those sent again", dropOutliers(responseDelays, retransmits, 70*time.Millisecond),
			25 * time.Millisecond, 70 * time.Millisecond, true, true},
		{"whole wake, the kubelet's part included", coldStartTimes, 0, 0, false, false},
	} {
		if len(measurement.durations) == 0 {
			continue
		}
		median, p95 := percentile(measurement.durations, 50), percentile(measurement.durations, 95)
		t.Logf("figure %s, %s: median %v, p95 %v, n=%d (bars %v, %v)", description, measurement.name,
			median.Round(100*time.Microsecond), p95.Round(100*time.Microsecond), len(measurement.durations),
			measurement.medianLimit, measurement.p95Limit)
		if isFullRun() && len(measurement.durations) <= 21 {
			t.Logf("%s, %s: %v", description, measurement.name, measurement.durations)
		}
		isTooSlow := median > measurement.medianLimit || (measurement.checkP95 && p95 > measurement.p95Limit)
		if enforcesLimits() && measurement.checkMedian && isTooSlow {
			t.Errorf("%s, %s: median %v, p95 %v", description, measurement.name, median, p95)
			for _, timeline := range wakes {
				t.Logf("sent %v, then: scaled %v, address %v, reached %v, first byte %v; %s",
					timeline.sentAt.Format(time.StampMilli),
					timeline.scaledAt.Sub(timeline.sentAt), timeline.ipAssignedAt.Sub(timeline.sentAt),
					timeline.probeSucceededAt.Sub(timeline.sentAt), timeline.firstByteAt.Sub(timeline.sentAt),
					timeline.serverTiming)
			}
		}
	}
	if len(direct) > 0 {
		wakeMedian, baselineMedian := percentile(scaleUpDelays, 50), percentile(direct, 50)
		t.Logf("figure %s: a wake takes %.1f times what the change alone does",
			description, float64(wakeMedian)/float64(baselineMedian))
		if enforcesLimits() && wakeMedian > maxRatio*baselineMedian+ratioSlack {
			t.Errorf("%s: request → spec.replicas %v, the change alone %v", description, wakeMedian, baselineMedian)
		}
	}
}

// dropOutliers returns the sorted durations without up to n of the longest that exceed limit.
func dropOutliers(durations []time.Duration, n int, limit time.Duration) []time.Duration {
	kept := slices.Sorted(slices.Values(durations))
	for ; n > 0 && len(kept) > 1 && kept[len(kept)-1] > limit; n-- {
		kept = kept[:len(kept)-1]
	}
	return kept
}

// edgeRetransmits returns the TCP segments that the edge pods have retransmitted, or 0 on an external
// cluster.
func edgeRetransmits(t *testing.T) (total int) {
	t.Helper()
	for pod := range strings.FieldsSeq(kubectl(t, "get", "pods", "-n", namespace, "-l",
		"app.kubernetes.io/component=edge", "-o", "jsonpath={.items[*].metadata.name}")) {
		pid, err := podPID(t, pod)
		if errors.Is(err, errProcessUnreachable) {
			return 0
		}
		if err != nil {
			t.Fatal(err)
		}
		raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/snmp", pid))
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for line := range strings.Lines(string(raw)) {
			fields := strings.Fields(line)
			if fields[0] != "Tcp:" {
				continue
			}
			if names == nil {
				names = fields
				continue
			}
			n, err := strconv.Atoi(fields[slices.Index(names, "RetransSegs")])
			if err != nil {
				t.Fatalf("reading RetransSegs of %s: %v", pod, err)
			}
			total += n
		}
	}
	return total
}

// parseEdgeWait returns how long a call waited in the edge, according to its Server-Timing header.
func parseEdgeWait(timing string) (total time.Duration, err error) {
	for part := range strings.SplitSeq(timing, ", ") {
		_, ms, _ := strings.Cut(part, ";dur=")
		n, err := strconv.ParseFloat(ms, 64)
		if err != nil {
			return 0, fmt.Errorf("reading Server-Timing %q: %w", timing, err)
		}
		total += time.Duration(n * float64(time.Millisecond))
	}
	return total, nil
}

// wakeSpacing separates the measured wakes, because a new pod keeps the machine busy for about a second after
// its first response.
const wakeSpacing = 1500 * time.Millisecond

// TestWake measures the overhead of SlimFaas in a cold start. The scale-up must be requested at once, and the
// response must follow as soon as the pod is reachable, although its readiness probe runs only every 10 s.
//
// With or without a leading scaler, spec.replicas must change within 15 ms in the median and 50 ms at p95. The first
// byte must follow a reachable pod within 25 ms in the median and 70 ms at p95.
func TestWake(t *testing.T) {
	requireCluster(t)
	ensureInstalled(t)
	n := 6
	if isFullRun() {
		n = 30
	}
	t.Cleanup(func() { waitForPodsToExit(t, "wake") })
	names, baselineNames := createSleepingFunctions(t, "wake", n), createBaselineDeployments(t, "direct", n)
	o := newWakeObserver(t, "wake", "direct")
	var wakes, direct []*wakeTimeline
	for i, name := range names {
		time.Sleep(wakeSpacing)
		timeline, err := o.measureWake(name)
		if err != nil {
			dumpDiagnostics(t)
			t.Fatal(err)
		}
		wakes = append(wakes, timeline)
		time.Sleep(wakeSpacing)
		if timeline, err = o.measureDirectScale(baselineNames[i]); err != nil {
			t.Fatal(err)
		}
		direct = append(direct, timeline)
	}
	o.checkLatencies(t, "wake", wakes, direct)
}

// waitForPodsToExit keeps the stopping pods of one test from slowing the measurements of the next.
func waitForPodsToExit(t *testing.T, prefix string) {
	t.Helper()
	pattern := regexp.MustCompile(`pod/` + prefix + `\d+-`)
	eventually(t, 2*time.Minute, "the pods have exited", func() error {
		if pattern.MatchString(kubectl(t, "get", "pods", "-n", namespace, "-o", "name")) {
			return errNotYet
		}
		return nil
	})
}

// TestWakeWithoutALeader wakes functions in the seconds after the leading scaler was killed.
func TestWakeWithoutALeader(t *testing.T) {
	requireCluster(t)
	ensureInstalled(t)
	kills, wakesPerKill, spacing := 1, 8, 625*time.Millisecond
	if isFullRun() {
		// The absolute limits need wakes that do not overlap. Only a few of those fit in before the Lease expires.
		kills, wakesPerKill, spacing = 3, 7, wakeSpacing
	}
	names := createSleepingFunctions(t, "orphan", kills*wakesPerKill)
	o := newWakeObserver(t, "orphan")
	var wakes []*wakeTimeline
	for batch := range slices.Chunk(names, wakesPerKill) {
		waitForRollout(t, "deployment/slimfaas-scaler")
		wakes = append(wakes, o.measureWakesAfterLeaderKill(t, batch, spacing)...)
	}
	o.checkLatencies(t, "without a leader", wakes, nil)
}

// measureWakesAfterLeaderKill kills the leading scaler, wakes the functions at intervals of spacing, and waits for the
// next leader.
func (o *wakeObserver) measureWakesAfterLeaderKill(
	t *testing.T, names []string, spacing time.Duration,
) []*wakeTimeline {
	t.Helper()
	old, err := leaseHolder(t)
	if err != nil {
		t.Fatal(err)
	}
	pod, _, _ := strings.Cut(old, "_")
	killPod(t, pod)
	killedAt := time.Now()
	wakes := make([]*wakeTimeline, len(names))
	errs := make([]error, len(names))
	var calls sync.WaitGroup
	for i, name := range names {
		calls.Go(func() {
			time.Sleep(time.Duration(i) * spacing)
			wakes[i], errs[i] = o.measureWake(name)
		})
	}
	calls.Wait()
	if err := errors.Join(errs...); err != nil {
		dumpDiagnostics(t)
		t.Fatal(err)
	}
	eventually(t, 40*time.Second, "another scaler leads", func() error {
		currentHolder, err := leaseHolder(t)
		if err == nil && currentHolder == old {
			err = errNotYet
		}
		return err
	})
	t.Logf("figure takeover: %v after the kill", time.Since(killedAt).Round(100*time.Millisecond))
	return wakes
}
