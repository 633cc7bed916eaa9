package faults

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
)

const dataEdgeCount = 3

// valueIDs are the values whose history must be linearizable.
var valueIDs = func() (ids []string) {
	for i := range 20 {
		ids = append(ids, fmt.Sprint("order-", i))
	}
	return ids
}()

// TestChaosData injects queue faults while callers use values and files through three edges. Values must stay
// linearizable, a counter with idempotency keys must be exact, and a lock must have one holder. No acknowledged value
// or file may be lost, and abandoned uploads must leave nothing behind.
func TestChaosData(t *testing.T) {
	harness.LimitedParallel(t)
	network := cluster.NewRaftNet(t, 3)
	c := cluster.New(t, cluster.Options{
		Edges:     dataEdgeCount,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "large"}),
		Prelude:   map[string]string{"queue": network.Prelude()},
	})
	network.Attach(c)
	c.Run()
	t.Run("Linearizable", func(t *testing.T) { testDataIsLinearizable(t, c.With(t), network) })
	t.Run("Lock", func(t *testing.T) { testLockIsExclusive(t, c.With(t)) })
	t.Run("Readers", func(t *testing.T) {
		testDownloadSurvivesReplaceAndFailover(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0})
	})
	t.Run("NoMajority", func(t *testing.T) {
		testNoStaleReadsWithoutQuorum(harness.DataClient{T: t, Cluster: c.With(t), Edge: 0})
	})
	t.Run("Kills", func(t *testing.T) { testDataSurvivesKillOfAllNodes(t, c.With(t)) })
	c.WaitForAgreement(30 * time.Second)
}

// writeUntilCertain retries a write under one idempotency key until its outcome is known.
func writeUntilCertain(
	data harness.DataClient, request, body, key string, headers ...string,
) (got harness.DataResponse, wasExecuted bool) {
	wasUnknown := false
	for start := time.Now(); time.Since(start) < time.Minute; harness.Sleep(20 * time.Millisecond) {
		got = data.Do(request, body, append(headers, "Idempotency-Key: "+key)...)
		wasUnknown = wasUnknown || got.OutcomeUnknown()
		if !got.OutcomeUnknown() && got.Status != http.StatusServiceUnavailable {
			return got, true
		} else if !wasUnknown {
			return got, false
		}
	}
	data.T.Errorf("the outcome of %s stays unknown: %v", request, got)
	return got, false
}

// randomAccess sends one random request to a value, records it, and reports whether its outcome is unknown.
func randomAccess(
	data harness.DataClient, values *history.Values, knownETags map[string]uint64, useIdempotencyKey bool,
) (outcomeUnknown bool) {
	id := valueIDs[rand.IntN(len(valueIDs))]
	a := history.Access{Verb: history.Verb(rand.IntN(5))}
	request, headers := "POST sets/"+id, []string(nil)
	switch a.Verb {
	case history.Get:
		request = "GET sets/" + id
	case history.Count:
		request += "/incr"
	case history.Delete:
		request = "DELETE sets/" + id
	case history.Swap:
		a.IfMatch = max(knownETags[id], 1)
		headers = []string{fmt.Sprintf(`If-Match: "%d"`, a.IfMatch)}
		fallthrough
	case history.Put:
		a.Value = strconv.Itoa(rand.IntN(1 << 40))
	}
	start := time.Now()
	var got harness.DataResponse
	if useIdempotencyKey && a.Verb != history.Get {
		got, _ = writeUntilCertain(data, request, a.Value, strconv.FormatUint(rand.Uint64(), 36), headers...)
	} else {
		got = data.Do(request, a.Value, headers...)
	}
	switch {
	case got.OutcomeUnknown() && a.Verb != history.Get:
	case got.Status == http.StatusServiceUnavailable:
		return false
	case !slices.Contains([]int{200, 204, 404, 412}, got.Status):
		data.T.Errorf("%s = %v, want 200, 204, 404 or 412", request, got)
	default:
		a.Status, a.ETag, knownETags[id] = got.Status, got.ETag(), got.ETag()
		if got.Status == http.StatusOK && (a.Verb == history.Get || a.Verb == history.Count) {
			a.Value = got.Body
		}
	}
	values.Add(id, a, start)
	return a.Status == 0
}

// testDataIsLinearizable kills, pauses and isolates the leader in turn. Half of the clients send idempotency
// keys, and each edge also gets bursts of reads, which it batches.
func testDataIsLinearizable(t *testing.T, c *cluster.Cluster, network *cluster.RaftNet) {
	chaos := harness.NewChaos(t)
	values, increments := history.NewValues(), int64(chaos.ChooseSize(1500, 100_000))
	faultPhase, endFaultPhase := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer endFaultPhase()
	var requests, unknownOutcomes, incrementsStarted atomic.Int64
	interval := time.Duration(chaos.ChooseSize(200, 50)) * time.Millisecond
	for edge := range dataEdgeCount {
		data := harness.DataClient{T: t, Cluster: c, Edge: edge}
		clients.Go(func() {
			for ; faultPhase.Err() == nil; harness.Sleep(rand.N(interval)) {
				requests.Add(int64(data.ReadValuesAtOnce(values, valueIDs)))
			}
		})
	}
	for client := range 64 {
		data, knownETags := harness.DataClient{T: t, Cluster: c, Edge: client % dataEdgeCount}, map[string]uint64{}
		clients.Go(func() {
			for ; faultPhase.Err() == nil; harness.Sleep(rand.N(2 * interval)) {
				requests.Add(1)
				if randomAccess(data, values, knownETags, client%2 == 0) {
					unknownOutcomes.Add(1)
				}
			}
		})
		clients.Go(func() {
			for number := incrementsStarted.Add(1); number <= increments && !t.Failed(); number = incrementsStarted.Add(1) {
				for wasExecuted := false; !wasExecuted && !t.Failed(); {
					var got harness.DataResponse
					got, wasExecuted = writeUntilCertain(data, "POST sets/counted/incr", "", fmt.Sprint(number))
					if wasExecuted && got.Status != 200 {
						t.Errorf("executed increment %d = %v, want 200", number, got)
					}
				}
				if faultPhase.Err() == nil { // spread the increments over the fault phase
					harness.Sleep(rand.N(time.Duration(chaos.ChooseSize(1000, 70)) * time.Millisecond))
				}
			}
		})
	}
	faultDuration := time.Duration(chaos.ChooseSize(3, 10)) * time.Second
	for fault := range chaos.ChooseSize(3, 9) {
		harness.Sleep(time.Second)
		switch leader := harness.WaitForHealthyQueue(c, time.Minute).GetLeader(); fault % 3 {
		case 0:
			c.Kill(leader)
		case 1:
			resume := c.Pause(leader)
			harness.Sleep(faultDuration)
			resume()
		case 2:
			network.Isolate(leader)
			harness.Sleep(faultDuration)
			network.Heal()
		}
	}
	harness.WaitForHealthyQueue(c, time.Minute)
	incrementsDuringFaults := min(incrementsStarted.Load(), increments)
	endFaultPhase()
	clients.Wait()
	t.Logf("figure data: %d requests, %d of unknown outcome; %d of %d increments began during the faults",
		requests.Load(), unknownOutcomes.Load(), incrementsDuringFaults, increments)
	harness.DataClient{T: t, Cluster: c, Edge: 0}.Expect("GET sets/counted", "", 200, fmt.Sprint(increments))
	if err := values.Linearizable(); err != nil {
		t.Error(err)
	}
}

// testLockIsExclusive lets clients compete for a lock with a TTL. A third of the holders release it, a third
// stall until after it has expired, and a third never release it.
func testLockIsExclusive(t *testing.T, c *cluster.Cluster) {
	const ttl = 300 * time.Millisecond
	type lease struct {
		etag                   uint64
		requestedAt, grantedAt time.Time
		isReleasedEarly        bool
	}
	var mu sync.Mutex // guards leases and lastRejectedAt
	var leases []lease
	lastRejectedAt := map[uint64]time.Time{} // by holder's ETag: when the last rejected request was sent
	wantLeases := harness.NewChaos(t).ChooseSize(9, 150)
	var holders sync.WaitGroup
	for holder := range 6 {
		data := harness.DataClient{T: t, Cluster: c, Edge: holder % dataEdgeCount}
		holders.Go(func() {
			for needMoreLeases := true; needMoreLeases && !t.Failed(); harness.Sleep(20 * time.Millisecond) {
				requestedAt := time.Now()
				got, _ := writeUntilCertain(data, "POST sets/lock?ttl=300", "", fmt.Sprint(rand.Uint64()), "If-None-Match: *")
				mu.Lock()
				holderBehavior := len(leases) % 3 // 0 releases at once, 1 after the TTL, 2 never
				needMoreLeases = len(leases) < wantLeases
				if got.Status == http.StatusOK {
					leases = append(leases, lease{got.ETag(), requestedAt, time.Now(), holderBehavior == 0})
				} else if requestedAt.After(lastRejectedAt[got.ETag()]) {
					lastRejectedAt[got.ETag()] = requestedAt
				}
				mu.Unlock()
				if got.Status != http.StatusOK || holderBehavior == 2 {
					continue
				}
				harness.Sleep(time.Duration(holderBehavior) * 2 * ttl)
				if deleteResponse := data.Do("DELETE sets/lock", "", "If-Match: "+got.Header.Get("ETag")); holderBehavior == 1 &&
					deleteResponse.Status == 204 {
					t.Errorf("a holder has released the lock %v after its expiry", ttl)
				}
			}
		})
	}
	holders.Wait()
	slices.SortFunc(leases, func(a, b lease) int { return int(a.etag) - int(b.etag) })
	var maxExpiryDelay time.Duration
	for i, current := range leases[1:] {
		previous := leases[i]
		if current.etag == previous.etag || current.grantedAt.Before(previous.requestedAt) ||
			!previous.isReleasedEarly && current.grantedAt.Before(previous.requestedAt.Add(ttl-time.Millisecond)) {
			t.Errorf("%+v got the lock while %+v had it", current, previous)
		}
		maxExpiryDelay = max(maxExpiryDelay, lastRejectedAt[previous.etag].Sub(previous.grantedAt.Add(ttl)))
	}
	t.Logf("figure lock: %d holders; the last refused request was sent %v after an expiry", len(leases), maxExpiryDelay)
	if maxExpiryDelay > time.Second {
		t.Errorf("the lock was still held %v after its expiry", maxExpiryDelay)
	}
}

// testDownloadSurvivesReplaceAndFailover replaces a file and kills the leader during a download of that file.
// A pending long poll must survive too.
func testDownloadSurvivesReplaceAndFailover(data harness.DataClient) {
	oldVersion := harness.RandomBody{Key: "read", Size: 24 << 20, Seed: 1}
	data.MustPutFile(oldVersion, oldVersion.Size, "")
	first := data.Expect("POST sets/awaited", "first", 200, harness.AnyBody)
	pollResponse := make(chan harness.DataResponse, 1)
	go func() {
		pollResponse <- data.Do("GET sets/awaited?wait=60s", "", "If-None-Match: "+first.Header.Get("ETag"))
	}()
	data.ExpectFile(oldVersion, func() {
		data.Expect("POST files?id=read", "new", 200, "read")
		data.Cluster.Kill(harness.WaitForHealthyQueue(data.Cluster, time.Minute).GetLeader())
		harness.WaitForHealthyQueue(data.Cluster, time.Minute)
	})
	data.Expect("GET files/read", "", 200, "new")
	data.Expect("POST sets/awaited", "second", 200, harness.AnyBody, "Idempotency-Key: second")
	// If the election takes more than 2 s on a busy machine, the response is 503.
	if got := <-pollResponse; got.Body != "second" && got.Status != http.StatusServiceUnavailable {
		data.T.Errorf("the waiter got %v", got)
	}
}

func testNoStaleReadsWithoutQuorum(data harness.DataClient) {
	data.Expect("POST sets/old", "old", 200, harness.AnyBody, "Idempotency-Key: old")
	leader := harness.WaitForHealthyQueue(data.Cluster, time.Minute).GetLeader()
	var resumes []func()
	for _, node := range data.Cluster.Queues() {
		if node != leader {
			resumes = append(resumes, data.Cluster.Pause(node))
		}
	}
	var requests sync.WaitGroup
	batchedReads := slices.Repeat([]string{"GET sets/old"}, 10)
	for _, request := range append(batchedReads, "GET sets", "GET files/read", "POST sets/old/incr") {
		requests.Go(func() { data.Expect(request, "", 503, "SlimData is unavailable") })
	}
	requests.Wait()
	for _, resume := range resumes {
		resume()
	}
	harness.WaitForHealthyQueue(data.Cluster, time.Minute)
}

// testDataSurvivesKillOfAllNodes writes while single nodes are killed, and then kills all nodes at once.
// Every acknowledged write must still be there.
func testDataSurvivesKillOfAllNodes(t *testing.T, c *cluster.Cluster) {
	chaos := harness.NewChaos(t)
	values, files, maxFileMB := chaos.ChooseSize(100, 1000), chaos.ChooseSize(3, 20), int64(chaos.ChooseSize(3, 50))
	var outcomes sync.Map // RandomBody → whether it was acknowledged; unknown outcomes are omitted
	var writers sync.WaitGroup
	write := func(
		table string, count int, size func(i int) int64, put func(
			harness.DataClient, harness.RandomBody,
		) harness.DataResponse,
	) {
		writers.Go(func() {
			for i, acknowledged := 0, 0; acknowledged < count && !t.Failed(); i++ {
				b := harness.RandomBody{Key: fmt.Sprintf("%s-%d", table, i), Size: size(acknowledged), Seed: uint64(i)}
				got := put(harness.DataClient{T: t, Cluster: c, Edge: i % dataEdgeCount}, b)
				if !got.OutcomeUnknown() {
					outcomes.Store(b, got.Status == http.StatusOK)
				}
				if got.Status == http.StatusOK {
					acknowledged++
				}
				harness.Sleep(20 * time.Millisecond)
			}
		})
	}
	write("file", files, func(i int) int64 { return 1e6 + (maxFileMB-1)*1e6*int64(i)/int64(files-1) },
		func(data harness.DataClient, b harness.RandomBody) harness.DataResponse {
			return data.PutFile(b, b.Size, "")
		})
	write("value", values, func(i int) int64 { return int64(i) * 7 },
		func(data harness.DataClient, b harness.RandomBody) harness.DataResponse {
			return data.Do("POST sets/"+b.Key, b.Text())
		})
	writersDone := make(chan struct{})
	go func() { writers.Wait(); close(writersDone) }()
	kills := 0
	for finished := false; !finished; kills++ {
		victim := harness.WaitForHealthyQueue(c, time.Minute).GetLeader()
		if kills%2 == 1 {
			victim = c.Queues()[chaos.IntN(3)]
		}
		c.Kill(victim)
		select {
		case <-writersDone:
			finished = true
		case <-time.After(3 * time.Second):
		}
	}
	harness.WaitForHealthyQueue(c, time.Minute)
	indexBeforeKill := c.WaitForAgreement(time.Minute)[0].Applied
	harness.KillAll(t, c, c.Queues()...)
	c.Eventually(time.Minute, "the queue is back", func() error {
		if info, err := c.LeaderView(); err != nil || float64(info.GetCommitIndex()) <= indexBeforeKill {
			return fmt.Errorf("%v: %w", info, harness.ErrConditionNotMet)
		}
		return nil
	})
	rejectedCount := 0
	for key, acknowledged := range outcomes.Range {
		b, isFile := key.(harness.RandomBody), strings.HasPrefix(key.(harness.RandomBody).Key, "file")
		for edge := range dataEdgeCount {
			switch data := (harness.DataClient{T: t, Cluster: c, Edge: edge}); {
			case acknowledged == false && isFile:
				data.Expect("GET files/"+b.Key, "", 404, harness.AnyBody)
			case acknowledged == false:
				data.Expect("GET sets/"+b.Key, "", 404, harness.AnyBody)
			case isFile:
				data.ExpectFile(b, nil)
			default:
				data.Expect("GET sets/"+b.Key, "", 200, b.Text())
			}
		}
		if acknowledged == false {
			rejectedCount++
		}
	}
	t.Logf("figure data: %d values and %d files under %d kills; %d writes were refused",
		values, files, kills, rejectedCount)
}

// Files that expire after seconds and uploads that are abandoned must not use up storage. In a full run, 4,000 MB pass
// through a capacity of 256 MB.
func TestChaosExpiredAndAbandonedFilesFreeSpace(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	capacity := chaos.ChooseSize(16, 256) * 1e6
	environment := []string{fmt.Sprint("QUEUE_STORE_BYTES=", capacity), "EDGE_MAX_CONNECTIONS=20000"}
	if !chaos.IsFullSize {
		environment = append(environment, "QUEUE_UPLOAD_IDLE=5s", "EDGE_FILE_TRANSFERS=8")
	}
	c := cluster.Start(t, cluster.Options{
		Edges:     2,
		Env:       environment,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "large"}),
	})
	data := harness.DataClient{T: t, Cluster: c, Edge: 0}

	abandoningClient := harness.DataClient{T: t, Cluster: c, Edge: 1}
	for i := range chaos.ChooseSize(100, 10_000) {
		abandoningClient.StartPartialUpload(fmt.Sprint("left-", i), 300<<10)
		if i == 10 {
			data.WaitForUsedBytes(time.Minute, 256<<10, float64(capacity))
		}
	}
	harness.LargeBodyClient{T: t, Cluster: c}.Submit(1,
		harness.RandomBody{Key: "beside", Size: 3 << 20, Seed: 1}, 3<<20, "")
	abandoningClient.Expect("POST sets/beside?ttl=1", "x", 200, harness.AnyBody)
	abandoningClient.ExpectList("GET files", "")
	c.Kill("edge-1") // so that the edge cannot discard the parts itself
	killedAt := time.Now()
	data.WaitForUsedBytes(time.Minute, 0, 0)
	t.Logf("figure files: the parts of a dead edge were gone after %v", time.Since(killedAt).Round(time.Second))

	size, files := int64(capacity/16), chaos.ChooseSize(48, 250)
	maxDirBytes, retries := int64(0), 0
	for i := 0; i < files && !t.Failed(); {
		b := harness.RandomBody{Key: fmt.Sprint("passes-", i), Size: size, Seed: uint64(i)}
		switch got := data.PutFile(b, size, fmt.Sprint("&ttl=", chaos.ChooseSize(500, 3000))); got.Status {
		case http.StatusOK:
			i++
		case http.StatusTooManyRequests, 0: // an early response may be lost with the connection
			retries++
			if retries > 100*files {
				t.Fatalf("file %d: %v", i, got)
			}
			harness.Sleep(100 * time.Millisecond)
		default:
			t.Fatalf("file %d: %v", i, got)
		}
		for _, node := range c.Queues() {
			maxDirBytes = max(maxDirBytes, dirSize(filepath.Join(c.State, node)))
		}
	}
	data.WaitForUsedBytes(time.Minute, 0, 0)
	t.Logf("figure files: %d MB passed through %d MB, with %d waits; the largest directory had %d MB",
		size*int64(files)/1e6, capacity/1e6, retries, maxDirBytes/1e6)
	if maxDirBytes > 1500e6 {
		t.Errorf("a node's directory had %d bytes", maxDirBytes)
	}
	// A small run does not fill the log, so check page reuse through the size of the state file.
	if used := harness.QueueNodeMetric(t, c, "queue-0",
		"slimfaas_queue_state_file_bytes"); used > float64(capacity)*2+16e6 {
		t.Errorf("the state file has %.0f bytes", used)
	}
}

// dirSize returns the total size of the files under dir. Files that are created or deleted meanwhile may be
// missed.
func dirSize(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil {
			if info, err := entry.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}
