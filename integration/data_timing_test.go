//go:build timing

package integration

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
	"github.com/slimfaas/slimfaas/integration/figures"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TestTimingData measures what data costs others, and how soon waiters are told. SLIMFAAS_FULL=1 takes the full sizes,
// and judges the figures by their bars. Small runs allow several times as much.
func TestTimingData(t *testing.T) {
	for name, part := range map[string]func(store, nemesis){
		"Waiters": waitersAreToldSoon, "BesideFiles": callsGoOnBesideFiles, "Million": aMillionValues,
	} {
		t.Run(name, func(t *testing.T) {
			c := cluster.Start(t, cluster.Options{
				Edges: 2, Env: []string{"QUEUE_STORE_BYTES=1300000000"},
				Functions: newRecords(t).yaml(fn{name: "large", annotations: map[string]string{
					"ReplicasMin": "1", "NumberParallelRequest": "8", "NumberParallelRequestPerPod": "8",
				}}, fn{name: "warm", annotations: map[string]string{"ReplicasMin": "1"}}),
			})
			part(store{t, c, 0}, newNemesis(t))
		})
	}
}

// within judges a figure by its bar. A small run has few samples, so one pause of the machine must not decide.
func (n nemesis) within(t *testing.T, what string, got, bar time.Duration) {
	t.Helper()
	t.Logf("figure %s: %v (bar %v)", what, got.Round(10*time.Microsecond), bar.Round(10*time.Microsecond))
	if n.full && got > bar || got > 3*bar+150*time.Millisecond {
		t.Errorf("%s: %v", what, got)
	}
}

func waitersAreToldSoon(s store, n nemesis) {
	var slowest []time.Duration
	for round := range n.runs(1, 9) {
		before := s.want("POST sets/awaited", "before", 200, anything)
		request := "GET /data/sets/awaited?wait=30s HTTP/1.1\r\nHost: localhost\r\nIf-None-Match: %s\r\n\r\n"
		conns := connect(s.t, s.c, 1000, fmt.Sprintf(request, before.header.Get("ETag")))
		told := make([]time.Time, len(conns))
		var waiters sync.WaitGroup
		for i, conn := range conns {
			waiters.Go(func() {
				defer conn.Close()
				answer, err := http.ReadResponse(bufio.NewReaderSize(conn, 512), nil)
				told[i] = time.Now()
				if err != nil || answer.StatusCode != http.StatusOK {
					s.t.Errorf("round %d, waiter %d: %v %v", round, i, answer, err)
					return
				}
				_ = answer.Body.Close()
			})
		}
		pace(time.Second) // they wait
		changed := time.Now()
		s.want("POST sets/awaited", "after", 200, anything)
		waiters.Wait()
		if slices.MinFunc(told, time.Time.Compare).Before(changed) {
			s.t.Error("a waiter was answered before the change")
		}
		slowest = append(slowest, slices.MaxFunc(told, time.Time.Compare).Sub(changed))
	}
	s.t.Logf("by round: %v", slowest)
	n.within(s.t, "the last of 1,000 waiters", figures.Median(slowest), 200*time.Millisecond)
}

// probe sends small requests one after the other while load runs, and returns how long each took.
func (s store) probe(path string, load func()) (waits []time.Duration) {
	loaded, done := context.WithCancel(s.t.Context())
	var probing sync.WaitGroup
	probing.Go(func() {
		for ; loaded.Err() == nil; pace(2 * time.Millisecond) {
			began := time.Now()
			if status, answer, err := s.c.Do(0, http.MethodPost, path, nil, []byte("small")); err != nil || status >= 300 {
				s.t.Errorf("%s: %d %s %v", path, status, answer, err)
				return
			}
			waits = append(waits, time.Since(began))
		}
	})
	load()
	done()
	probing.Wait()
	return waits
}

// callsGoOnBesideFiles: four files at a time go up and come down again. In turn, as many async bodies are accepted and
// delivered.
func callsGoOnBesideFiles(s store, n nemesis) {
	x, size := bodies{t: s.t, c: s.c}, int64(n.runs(5, 50))*1e6
	four := func(do func(b body)) func() {
		return func() {
			var all sync.WaitGroup
			for i := range 4 {
				all.Go(func() { do(body{fmt.Sprint("b-", i), size, 1}) })
			}
			all.Wait()
		}
	}
	loads := map[string]func(){
		"files": four(func(b body) {
			s.mustPut(b, size, "")
			// Another process reads, as the function does with a body. Otherwise the probes would wait for this test.
			got, err := exec.CommandContext(s.t.Context(), "curl", "-fsS", "-o", os.DevNull, "-w", "%{size_download}",
				s.c.URL(0)+"/data/files/"+b.key).CombinedOutput()
			if err != nil || string(got) != fmt.Sprint(size) {
				s.t.Errorf("reading %s: %s %v", b.key, got, err)
			}
			s.want("DELETE files/"+b.key, "", 204, "")
		}),
		"bodies": four(func(b body) { x.succeeded(x.accepted(0, b, size, "")) }),
	}
	stop, peaks := make(chan struct{}), map[string]int{}
	var watching sync.WaitGroup
	watching.Go(func() { x.watchMemory(peaks, stop) })
	waits := map[string][]time.Duration{}
	for round := range 2 * n.runs(1, 4) {
		beside := []string{"files", "bodies", "bodies", "files"}[round%4]
		var warm []time.Duration
		async := s.probe("/async-function/warm/x", func() { warm = s.probe("/function/warm/x", loads[beside]) })
		waits["async "+beside] = append(waits["async "+beside], async...)
		waits["warm "+beside] = append(waits["warm "+beside], warm...)
	}
	close(stop)
	watching.Wait()
	for _, calls := range []string{"async", "warm"} {
		for _, p := range []int{50, 99} {
			// A tenth is what equal loads differ by.
			n.within(s.t, fmt.Sprintf("p%d of %s calls beside files, against 1.1 of that beside async bodies", p, calls),
				percentile(waits[calls+" files"], p), percentile(waits[calls+" bodies"], p)*11/10)
		}
	}
	s.t.Logf("figure MiB of memory at most: %v", peaks)
	for name, peak := range peaks {
		if peak > 200 || strings.HasPrefix(name, "edge") && peak > 80 {
			s.t.Errorf("%s took %d MiB", name, peak)
		}
	}
}

// fill writes values of 100 bytes with ids of 32 hex digits, by the client that edges use. A zero end is none.
func (s store) fill(prefix string, count int, end func(i int) time.Time) {
	client := s.c.Client(queueclient.Options{Name: "fill"})
	var next atomic.Int64
	var writers sync.WaitGroup
	for range 512 {
		writers.Go(func() {
			for i := int(next.Add(1)); i <= count && !s.t.Failed(); i = int(next.Add(1)) {
				r := &wire.DataRequest{
					Method: http.MethodPost, Table: wire.DataTable_DATA_TABLE_SETS, Id: []byte(idOf(prefix, i)),
					Body: []byte(strings.Repeat("v", 100)),
				}
				if at := end(i); !at.IsZero() {
					r.Query = fmt.Append(nil, "ttl=", time.Until(at).Milliseconds())
				}
				if got, err := client.AskData(s.t.Context(), r); err != nil || got.GetAnswer().GetStatus() != http.StatusOK {
					s.t.Errorf("value %d: %v %v", i, got, err)
				}
			}
		})
	}
	writers.Wait()
}

func idOf(prefix string, i int) string {
	return fmt.Sprintf("%s%x", prefix, sha256.Sum256([]byte(strconv.Itoa(i))))[:32]
}

// anonymous is the memory of a process without its files, in MiB.
func anonymous(pid int) int {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kib int
	_, _ = fmt.Sscan(rest, &kib) // 0 for a process that has gone
	return kib >> 10
}

func aMillionValues(s store, n nemesis) {
	values := n.runs(50_000, 1_000_000)
	before := map[string]int{}
	for _, node := range s.c.Queues() {
		before[node] = anonymous(s.c.PID(node))
	}
	began := time.Now()
	s.fill("", values-values/10, func(int) time.Time { return time.Time{} })
	// The last tenth ends within one second, some time after it is written.
	calm := time.Duration(n.runs(1, 5)) * time.Second
	first := time.Now().Add(time.Since(began)/3 + calm + time.Second)
	apart := time.Second / time.Duration(values/10)
	s.fill("e", values/10, func(i int) time.Time { return first.Add(time.Duration(i) * apart) })
	for _, node := range s.c.Queues() {
		more := anonymous(s.c.PID(node)) - before[node]
		s.t.Logf("figure %d values, written in %v: %d MiB more on %s (bar 150)", values, time.Since(began), more, node)
		if more > 150 {
			s.t.Errorf("%s takes %d MiB more", node, more)
		}
	}
	var pages []time.Duration
	for i := range 16 {
		began := time.Now()
		if ids, _ := s.listed(fmt.Sprintf("GET sets?prefix=%x&limit=100", i)); len(strings.Fields(ids)) != 100 {
			s.t.Errorf("a page has %s", ids)
		}
		pages = append(pages, time.Since(began))
	}
	n.within(s.t, "a page of 100 by prefix", figures.Median(pages), 10*time.Millisecond)

	const accept = "/async-function/warm/x"
	pace(time.Until(first.Add(-calm)))
	quiet := s.probe(accept, func() { pace(time.Until(first)) })
	ending := s.probe(accept, func() {
		// The leader has stamped each end a little later than the test has meant it.
		pace(time.Until(first.Add(time.Second + 100*time.Millisecond)))
		for i := values / 10; i > values/10-20; i-- {
			s.want("GET sets/"+idOf("e", i), "", 404, anything)
		}
		s.c.Eventually(time.Minute, "what has ended is removed", func() error {
			if left := gauge(s.t, s.c, "queue-0", `slimfaas_data_items{table="sets"}`); int(left) != values-values/10 {
				pace(2 * time.Second) // a page of metrics delays the probes, too
				return fmt.Errorf("%.0f values", left)
			}
			return nil
		})
	})
	if len(quiet) < 50 {
		s.t.Fatalf("only %d calls were timed before the values ended", len(quiet))
	}
	n.within(s.t, fmt.Sprintf("p99 of accepts in the %v of removing, against twice that before", time.Since(first)),
		percentile(ending, 99), 2*percentile(quiet, 99))
}
