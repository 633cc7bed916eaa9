package integration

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

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/history"
)

const dataEdges = 3

// TestChaosData harms the queue while callers use values and files through three edges.
func TestChaosData(t *testing.T) {
	inCompany(t)
	network := cluster.NewRaftNet(t, 3)
	c := cluster.New(t, cluster.Options{
		Edges: dataEdges, Functions: newRecords(t).yaml(fn{name: "large"}),
		Prelude: map[string]string{"queue": network.Prelude()},
	})
	network.Attach(c)
	c.Run()
	t.Run("OneOrder", func(t *testing.T) { dataHasOneOrder(t, c.With(t), network) })
	t.Run("Lock", func(t *testing.T) { aLockHasOneHolder(t, c.With(t)) })
	t.Run("Readers", func(t *testing.T) { readersOutliveFileAndLeader(store{t, c.With(t), 0}) })
	t.Run("NoMajority", func(t *testing.T) { nothingOldIsRead(store{t, c.With(t), 0}) })
	t.Run("Kills", func(t *testing.T) { dataOutlivesAllNodes(t, c.With(t)) })
	c.Agreed(30 * time.Second)
}

// settled repeats a write under one key until there is no doubt. done is false if the write has done nothing.
func (s store) settled(request, body, key string, headers ...string) (got said, done bool) {
	doubted := false
	for began := time.Now(); time.Since(began) < time.Minute; pace(20 * time.Millisecond) {
		got = s.ask(request, body, append(headers, "Idempotency-Key: "+key)...)
		doubted = doubted || got.doubt()
		if !got.doubt() && got.status != http.StatusServiceUnavailable {
			return got, true
		} else if !doubted {
			return got, false
		}
	}
	s.t.Errorf("%s stays in doubt: %v", request, got)
	return got, false
}

// access makes one random request about a value. seen has the ETags that this client knows.
func (s store) access(values *history.Values, seen map[string]uint64, keyed bool) (doubt bool) {
	id := fmt.Sprint("order-", rand.IntN(20))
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
		a.IfMatch = max(seen[id], 1)
		headers = []string{fmt.Sprintf(`If-Match: "%d"`, a.IfMatch)}
		fallthrough
	case history.Put:
		a.Value = strconv.Itoa(rand.IntN(1 << 40))
	}
	began := time.Now()
	var got said
	if keyed && a.Verb != history.Get {
		got, _ = s.settled(request, a.Value, strconv.FormatUint(rand.Uint64(), 36), headers...)
	} else {
		got = s.ask(request, a.Value, headers...)
	}
	switch {
	case got.doubt() && a.Verb != history.Get:
	case got.status == http.StatusServiceUnavailable:
		return false
	case !slices.Contains([]int{200, 204, 404, 412}, got.status):
		s.t.Errorf("%s: %v", request, got)
	default:
		a.Status, a.ETag, seen[id] = got.status, got.etag(), got.etag()
		if got.status == http.StatusOK && (a.Verb == history.Get || a.Verb == history.Count) {
			a.Value = got.body
		}
	}
	values.Add(id, a, began)
	return a.Status == 0
}

// dataHasOneOrder: the leader is killed, paused and cut off in turn. Half of the clients send idempotency keys.
func dataHasOneOrder(t *testing.T, c *cluster.Cluster, network *cluster.RaftNet) {
	n := newNemesis(t)
	values, increments := history.NewValues(), int64(n.runs(1500, 100_000))
	harming, done := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer done()
	var requests, doubts, begun atomic.Int64
	every := time.Duration(n.runs(200, 50)) * time.Millisecond
	for client := range 64 {
		s, seen := store{t, c, client % dataEdges}, map[string]uint64{}
		clients.Go(func() {
			for ; harming.Err() == nil; pace(rand.N(2 * every)) {
				requests.Add(1)
				if s.access(values, seen, client%2 == 0) {
					doubts.Add(1)
				}
			}
		})
		clients.Go(func() {
			for number := begun.Add(1); number <= increments && !t.Failed(); number = begun.Add(1) {
				for counted := false; !counted && !t.Failed(); {
					var got said
					got, counted = s.settled("POST sets/counted/incr", "", fmt.Sprint(number))
					if counted && got.status != 200 {
						t.Errorf("increment %d: %v", number, got)
					}
				}
				if harming.Err() == nil { // the increments last as long as the harm
					pace(rand.N(time.Duration(n.runs(1000, 70)) * time.Millisecond))
				}
			}
		})
	}
	lasts := time.Duration(n.runs(3, 10)) * time.Second
	for fault := range n.runs(3, 9) {
		pace(time.Second)
		switch leader := healthy(c, time.Minute).GetLeader(); fault % 3 {
		case 0:
			c.Kill(leader)
		case 1:
			resume := c.Pause(leader)
			pace(lasts)
			resume()
		case 2:
			network.Isolate(leader)
			pace(lasts)
			network.Heal()
		}
	}
	healthy(c, time.Minute)
	during := min(begun.Load(), increments)
	done()
	clients.Wait()
	t.Logf("figure data: %d requests, %d of unknown outcome; %d of %d increments began during the faults",
		requests.Load(), doubts.Load(), during, increments)
	store{t, c, 0}.want("GET sets/counted", "", 200, fmt.Sprint(increments))
	if err := values.Linearizable(); err != nil {
		t.Error(err)
	}
}

// aLockHasOneHolder: of the holders, some release the lock, some pause beyond its end, and some never come back.
func aLockHasOneHolder(t *testing.T, c *cluster.Cluster) {
	const ttl = 300 * time.Millisecond
	type turn struct {
		etag            uint64
		asked, answered time.Time
		releases        bool
	}
	var mu sync.Mutex // guards turns, and lets one holder at a time use what the lock guards
	var turns []turn
	refused := map[uint64]time.Time{} // when the last request was sent that found this holder
	want := newNemesis(t).runs(9, 150)
	var holders sync.WaitGroup
	for holder := range 6 {
		s := store{t, c, holder % dataEdges}
		holders.Go(func() {
			for more := true; more && !t.Failed(); pace(20 * time.Millisecond) {
				asked := time.Now()
				got, _ := s.settled("POST sets/lock?ttl=300", "", fmt.Sprint(rand.Uint64()), "If-None-Match: *")
				mu.Lock()
				fate := len(turns) % 3
				more = len(turns) < want
				if got.status == http.StatusOK {
					turns = append(turns, turn{got.etag(), asked, time.Now(), fate == 0})
				} else if asked.After(refused[got.etag()]) {
					refused[got.etag()] = asked
				}
				mu.Unlock()
				if got.status != http.StatusOK || fate == 2 {
					continue
				}
				pace(time.Duration(fate) * 2 * ttl)
				if late := s.ask("DELETE sets/lock", "", "If-Match: "+got.header.Get("ETag")); fate == 1 && late.status == 204 {
					t.Errorf("a holder has released the lock %v after its end", ttl)
				}
			}
		})
	}
	holders.Wait()
	slices.SortFunc(turns, func(a, b turn) int { return int(a.etag) - int(b.etag) })
	var latest time.Duration
	for i, now := range turns[1:] {
		before := turns[i]
		if now.etag == before.etag || now.answered.Before(before.asked) ||
			!before.releases && now.answered.Before(before.asked.Add(ttl-time.Millisecond)) {
			t.Errorf("%+v got the lock while %+v had it", now, before)
		}
		latest = max(latest, refused[before.etag].Sub(before.answered.Add(ttl)))
	}
	t.Logf("figure lock: %d holders; the last refused request was sent %v after an end", len(turns), latest)
	if latest > time.Second {
		t.Errorf("the lock was still held %v after its end", latest)
	}
}

// readersOutliveFileAndLeader: during a download the file is replaced, and the leader dies. A waiter goes on, too.
func readersOutliveFileAndLeader(s store) {
	old := body{"read", 24 << 20, 1}
	s.mustPut(old, old.size, "")
	first := s.want("POST sets/awaited", "first", 200, anything)
	waited := make(chan said, 1)
	go func() { waited <- s.ask("GET sets/awaited?wait=60s", "", "If-None-Match: "+first.header.Get("ETag")) }()
	s.has(old, func() {
		s.want("POST files?id=read", "new", 200, "read")
		s.c.Kill(healthy(s.c, time.Minute).GetLeader())
		healthy(s.c, time.Minute)
	})
	s.want("GET files/read", "", 200, "new")
	s.want("POST sets/awaited", "second", 200, anything, "Idempotency-Key: second")
	// A machine that is too busy for an election within 2 s answers 503.
	if got := <-waited; got.body != "second" && got.status != http.StatusServiceUnavailable {
		s.t.Errorf("the waiter got %v", got)
	}
}

func nothingOldIsRead(s store) {
	s.want("POST sets/old", "old", 200, anything, "Idempotency-Key: old")
	leader := healthy(s.c, time.Minute).GetLeader()
	var resumes []func()
	for _, node := range s.c.Queues() {
		if node != leader {
			resumes = append(resumes, s.c.Pause(node))
		}
	}
	var asking sync.WaitGroup
	for _, request := range []string{"GET sets/old", "GET sets", "GET files/read", "POST sets/old/incr"} {
		asking.Go(func() { s.want(request, "", 503, "SlimData is unavailable") })
	}
	asking.Wait()
	for _, resume := range resumes {
		resume()
	}
	healthy(s.c, time.Minute)
}

// dataOutlivesAllNodes: what was answered 200 while nodes were killed is there after all were killed at once.
func dataOutlivesAllNodes(t *testing.T, c *cluster.Cluster) {
	n := newNemesis(t)
	values, files, largest := n.runs(100, 1000), n.runs(3, 20), int64(n.runs(3, 50))
	var outcomes sync.Map // body → whether it was acknowledged; those in doubt are left out
	var writers sync.WaitGroup
	write := func(table string, count int, size func(i int) int64, put func(store, body) said) {
		writers.Go(func() {
			for i, acknowledged := 0, 0; acknowledged < count && !t.Failed(); i++ {
				b := body{fmt.Sprintf("%s-%d", table, i), size(acknowledged), uint64(i)}
				got := put(store{t, c, i % dataEdges}, b)
				if !got.doubt() {
					outcomes.Store(b, got.status == http.StatusOK)
				}
				if got.status == http.StatusOK {
					acknowledged++
				}
				pace(20 * time.Millisecond)
			}
		})
	}
	write("file", files, func(i int) int64 { return 1e6 + (largest-1)*1e6*int64(i)/int64(files-1) },
		func(s store, b body) said { return s.put(b, b.size, "") })
	write("value", values, func(i int) int64 { return int64(i) * 7 },
		func(s store, b body) said { return s.ask("POST sets/"+b.key, b.text()) })
	written := make(chan struct{})
	go func() { writers.Wait(); close(written) }()
	kills := 0
	for over := false; !over; kills++ {
		victim := healthy(c, time.Minute).GetLeader()
		if kills%2 == 1 {
			victim = c.Queues()[n.IntN(3)]
		}
		c.Kill(victim)
		select {
		case <-written:
			over = true
		case <-time.After(3 * time.Second):
		}
	}
	healthy(c, time.Minute)
	before := c.Agreed(time.Minute)[0].Applied
	kill(t, c, c.Queues()...)
	c.Eventually(time.Minute, "the queue is back", func() error {
		if info, err := c.Settled(); err != nil || float64(info.GetCommitIndex()) <= before {
			return fmt.Errorf("%v: %w", info, errNotYet)
		}
		return nil
	})
	refused := 0
	for key, acknowledged := range outcomes.Range {
		b, isFile := key.(body), strings.HasPrefix(key.(body).key, "file")
		for edge := range dataEdges {
			switch s := (store{t, c, edge}); {
			case acknowledged == false && isFile:
				s.want("GET files/"+b.key, "", 404, anything)
			case acknowledged == false:
				s.want("GET sets/"+b.key, "", 404, anything)
			case isFile:
				s.has(b, nil)
			default:
				s.want("GET sets/"+b.key, "", 200, b.text())
			}
		}
		if acknowledged == false {
			refused++
		}
	}
	t.Logf("figure data: %d values and %d files under %d kills; %d writes were refused", values, files, kills, refused)
}

// TestChaosFilesPassThrough: files that end after seconds, and files that are begun and left, leave no trace.
func TestChaosFilesPassThrough(t *testing.T) {
	inCompany(t)
	n := newNemesis(t)
	room := n.runs(16, 256) * 1e6
	environment := []string{fmt.Sprint("QUEUE_STORE_BYTES=", room), "EDGE_MAX_CONNECTIONS=20000"}
	if !n.full {
		environment = append(environment, "QUEUE_UPLOAD_IDLE=5s", "EDGE_FILE_TRANSFERS=8")
	}
	c := cluster.Start(t, cluster.Options{Edges: 2, Env: environment, Functions: newRecords(t).yaml(fn{name: "large"})})
	s := store{t, c, 0}

	left := store{t, c, 1}
	for i := range n.runs(100, 10_000) {
		left.begin(fmt.Sprint("left-", i), 300<<10)
		if i == 10 {
			s.uses(time.Minute, 256<<10, float64(room))
		}
	}
	bodies{t: t, c: c}.accepted(1, body{"beside", 3 << 20, 1}, 3<<20, "")
	left.want("POST sets/beside?ttl=1", "x", 200, anything)
	left.wantList("GET files", "")
	c.Kill("edge-1") // which could have dropped the parts
	killed := time.Now()
	s.uses(time.Minute, 0, 0)
	t.Logf("figure files: the parts of a dead edge were gone after %v", time.Since(killed).Round(time.Second))

	size, files := int64(room/16), n.runs(48, 250)
	largest, waits := int64(0), 0
	for i := 0; i < files && !t.Failed(); {
		b := body{fmt.Sprint("passes-", i), size, uint64(i)}
		switch got := s.put(b, size, fmt.Sprint("&ttl=", n.runs(500, 3000))); got.status {
		case http.StatusOK:
			i++
		case http.StatusTooManyRequests, 0: // an early answer may be lost with the connection
			waits++
			if waits > 100*files {
				t.Fatalf("file %d: %v", i, got)
			}
			pace(100 * time.Millisecond)
		default:
			t.Fatalf("file %d: %v", i, got)
		}
		for _, node := range c.Queues() {
			largest = max(largest, folderSize(filepath.Join(c.State, node)))
		}
	}
	s.uses(time.Minute, 0, 0)
	t.Logf("figure files: %d MB passed through %d MB, with %d waits; the largest folder had %d MB",
		size*int64(files)/1e6, room/1e6, waits, largest/1e6)
	if largest > 1500e6 {
		t.Errorf("a node's folder had %d bytes", largest)
	}
	// A small run is shorter than the log, so the state's file has to show that its pages are used again.
	if used := gauge(t, c, "queue-0", "slimfaas_queue_state_file_bytes"); used > float64(room)*2+16e6 {
		t.Errorf("the state's file has %.0f bytes", used)
	}
}

// folderSize is the sum of the files' sizes. Files that come and go meanwhile may be missing.
func folderSize(dir string) (size int64) {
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
