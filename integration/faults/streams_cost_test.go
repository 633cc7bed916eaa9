package faults

import (
	"bufio"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/figures"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// nodeUsage is what a queue node uses, in bytes. memory is resident and excludes mapped files.
type nodeUsage struct{ disk, memory int64 }

// readNodeUsage returns the usage of each queue node.
func readNodeUsage(c *cluster.Cluster) (usage []nodeUsage) {
	for _, node := range c.Queues() {
		var u nodeUsage
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.PID(node)))
		_, afterLabel, _ := strings.Cut(string(status), "RssAnon:")
		_, _ = fmt.Sscan(afterLabel, &u.memory)
		u.memory <<= 10
		counted := map[uint64]bool{} // inodes, because a snapshot may link to other files
		_ = filepath.Walk(filepath.Join(c.State, node), func(_ string, info fs.FileInfo, err error) error {
			if err != nil {
				return nil //nolint:nilerr // the node has just deleted the file
			}
			if stat, ok := info.Sys().(*syscall.Stat_t); ok && !counted[stat.Ino] {
				counted[stat.Ino] = true
				u.disk += stat.Blocks * 512
			}
			return nil
		})
		usage = append(usage, u)
	}
	return usage
}

// measurePeakGrowth runs work, and returns the most by which any queue node exceeded its baseline meanwhile.
func measurePeakGrowth(t *testing.T, c *cluster.Cluster, baseline []nodeUsage, work func()) (peak nodeUsage) {
	t.Helper()
	if baseline[0].disk == 0 || baseline[0].memory == 0 {
		t.Fatalf("the usage of the queue nodes cannot be read: %+v", baseline)
	}
	sample := func() {
		for i, u := range readNodeUsage(c) {
			peak.disk, peak.memory = max(peak.disk, u.disk-baseline[i].disk), max(peak.memory, u.memory-baseline[i].memory)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for ; ctx.Err() == nil; harness.Sleep(250 * time.Millisecond) {
			sample()
		}
	})
	defer func() {
		stop()
		sampling.Wait()
		sample()
	}()
	work()
	return peak
}

// TestChaosStreamFanOut checks that a body is stored once, however many subscribers wait for it. The limits of a quick
// run are wide, but a copy for each subscriber would exceed them. In a full run, 100 messages of 1 MB for 100
// subscribers may grow a node's data directory by 250 MB, and its memory by 64 MiB.
func TestChaosStreamFanOut(t *testing.T) {
	harness.LimitedParallel(t)
	const messageSize = 1e6
	chaos := harness.NewChaos(t)
	subscriberCount, messageCount := chaos.ChooseSize(40, 100), chaos.ChooseSize(10, 100)
	maxDisk, maxMemory := int64(250e6), int64(64<<20)
	if !chaos.IsFullSize {
		maxMemory = 256 << 20
	}
	subscribers := map[string]*harness.Subscriber{}
	var functions []harness.Function
	for i := range subscriberCount {
		name := fmt.Sprint("subscriber", i)
		subscribers[name] = harness.NewDownSubscriber()
		functions = append(functions, subscribers[name].Function(t, name, "SubscribeStream", "videos"))
	}
	c := cluster.Start(t, cluster.Options{Functions: harness.NewRecords(t).FunctionsYAML(functions...)})
	videos := harness.StreamClient{T: t, Cluster: c, Stream: "videos"}
	for name := range subscribers {
		videos.WaitForSubscribers(name)
	}

	baseline, checksums := readNodeUsage(c), map[uint64]uint32{}
	storing := measurePeakGrowth(t, c, baseline, func() {
		for i := range messageCount {
			body := []byte(harness.RandomBody{Size: messageSize, Seed: uint64(i)}.Text())
			checksums[harness.MessageSequence(videos.Publish(body))] = crc32.ChecksumIEEE(body)
		}
		c.WaitForAgreement(harness.StreamTimeout)
	})
	delivering := measurePeakGrowth(t, c, baseline, func() {
		for _, subscriber := range subscribers {
			subscriber.Down.Store(false)
		}
		for name := range subscribers {
			videos.WaitForAcknowledged(name, uint64(messageCount))
		}
	})
	for phase, peak := range map[string]nodeUsage{"storing": storing, "delivering": delivering} {
		t.Logf("figure %s %d messages for %d subscribers: %d MB more disk (want ≤ %d), %d MiB more memory (want ≤ %d)",
			phase, messageCount, subscriberCount, peak.disk/1e6, maxDisk/1e6, peak.memory>>20, maxMemory>>20)
		if peak.disk > maxDisk || peak.memory > maxMemory && !harness.RaceEnabled() {
			t.Errorf("while %s, a node grew by %d MB of disk and %d MiB of memory", phase, peak.disk/1e6, peak.memory>>20)
		}
	}
	for name, subscriber := range subscribers {
		subscriber.Deliveries().ExpectRange(t, name, 1, uint64(messageCount))
		for _, d := range subscriber.Deliveries() {
			if d.Checksum != checksums[d.Sequence] {
				t.Fatalf("%s got another body than was published: %+v", name, d)
			}
		}
	}
	c.WaitForAgreement(harness.StreamTimeout)
}

// floodStream publishes count messages as fast as they are accepted. It writes the requests itself, because
// net/http's client would use more CPU than the edge.
func floodStream(s harness.StreamClient, publishers, count, size int) {
	s.T.Helper()
	request := fmt.Appendf(nil, "POST /publish-stream/%s HTTP/1.1\r\nHost: edge\r\nContent-Length: %d\r\n\r\n%s",
		s.Stream, size, harness.RandomContent(size))
	var taken atomic.Int64
	var hasFailed atomic.Bool
	var running sync.WaitGroup
	for range publishers {
		running.Go(func() {
			conn, err := (&net.Dialer{}).DialContext(s.T.Context(), "tcp", strings.TrimPrefix(s.Cluster.URL(0), "http://"))
			if err != nil {
				s.T.Error(err)
				hasFailed.Store(true)
				return
			}
			defer conn.Close()
			responses := bufio.NewReader(conn)
			for err == nil && taken.Add(1) <= int64(count) {
				err = cluster.Await(s.T.Context(), harness.StreamTimeout, func() error {
					return sendRawPublish(conn, responses, request)
				})
			}
			if err != nil {
				s.T.Errorf("publishing to %s: %v", s.Stream, err)
				hasFailed.Store(true)
			}
		})
	}
	running.Wait()
	if hasFailed.Load() {
		s.T.FailNow()
	}
}

func sendRawPublish(conn net.Conn, responses *bufio.Reader, request []byte) error {
	if _, err := conn.Write(request); err != nil {
		return err
	}
	resp, err := http.ReadResponse(responses, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return harness.CheckStatus(resp.StatusCode, http.StatusAccepted, body, err)
}

// backlogStack is a stack in which the function "absent" is down, and "other" receives another stream.
type backlogStack struct {
	backlog, others harness.StreamClient
	absent, other   *harness.Subscriber
}

func startBacklogStack(t *testing.T) backlogStack {
	t.Helper()
	annotations := []string{
		"StreamMaxLength", "2000000", "NumberParallelRequest", "256", "NumberParallelRequestPerPod", "256",
	}
	absent, other := harness.NewDownSubscriber(), &harness.Subscriber{}
	c := cluster.Start(t, cluster.Options{Functions: harness.NewRecords(t).FunctionsYAML(
		absent.Function(t, "absent", append([]string{"SubscribeStream", "backlog"}, annotations...)...),
		other.Function(t, "other", append([]string{"SubscribeStream", "others"}, annotations...)...),
	)})
	s := backlogStack{
		backlog: harness.StreamClient{T: t, Cluster: c, Stream: "backlog"},
		absent:  absent,
		others:  harness.StreamClient{T: t, Cluster: c, Stream: "others"},
		other:   other,
	}
	s.backlog.WaitForSubscribers("absent")
	s.others.WaitForSubscribers("other")
	return s
}

// timeOthers publishes count messages to the function "other", and returns the seconds until the last has arrived.
func (s backlogStack) timeOthers(count int) float64 {
	start := time.Now()
	floodStream(s.others, 32, count, 100)
	s.others.WaitForAcknowledged("other", s.others.Latest())
	deliveries := s.other.TakeDeliveries()
	return deliveries[len(deliveries)-1].At.Sub(start).Seconds()
}

// TestChaosStreamBacklog stores messages for a subscriber that is down, and delivers them later. Only a full run has
// enough messages to measure the memory of each, and compares the other subscriber's speed with that on a second stack.
// A million messages may take 100 bytes each, and slow the other subscriber by a tenth.
func TestChaosStreamBacklog(t *testing.T) {
	harness.LimitedParallel(t)
	const maxBytesPerMessage, maxSlowdown = 100, 1.1
	chaos := harness.NewChaos(t)
	count := chaos.ChooseSize(5000, 1_000_000)
	s := startBacklogStack(t)
	c := s.backlog.Cluster
	s.timeOthers(100)
	growth := measurePeakGrowth(t, c, readNodeUsage(c), func() {
		floodStream(s.backlog, min(count/100, 512), count, 100)
	})
	maxMemory := int64(count) * maxBytesPerMessage
	if !chaos.IsFullSize {
		maxMemory += 128 << 20 // the garbage collector's headroom, and a wide margin
	}
	t.Logf("figure a backlog of %d messages: %d MiB more memory, %d bytes each (want ≤ %d), and %d MB more disk",
		count, growth.memory>>20, growth.memory/int64(count), maxMemory/int64(count), growth.disk/1e6)
	if growth.memory > maxMemory && !harness.RaceEnabled() {
		t.Errorf("a node grew by %d MiB, want at most %d", growth.memory>>20, maxMemory>>20)
	}
	counters := c.WaitForAgreement(harness.StreamTimeout)
	if calls := counters[0].Functions["absent"].Accepted; calls > 1000 {
		t.Errorf("%.0f messages have become calls of a function that is down", calls)
	}

	if chaos.IsFullSize {
		control := startBacklogStack(t)
		control.timeOthers(100)
		var ratios []float64
		for range 15 {
			ratios = append(ratios, s.timeOthers(2000)/control.timeOthers(2000))
		}
		control.backlog.Cluster.Stop(syscall.SIGTERM)
		t.Logf("figure another subscriber takes %.2f times as long as without the backlog (want ≤ %.2f), by round %.2f",
			figures.Median(ratios), maxSlowdown, ratios)
		if figures.Median(ratios) > maxSlowdown {
			t.Error("the backlog slows another subscriber by more than a tenth")
		}
	}
	s.timeOthers(100)

	last, start := s.backlog.Latest(), time.Now()
	if last < uint64(count) {
		t.Fatalf("the stream ends at message %d, want %d", last, count)
	}
	s.absent.Down.Store(false)
	s.backlog.WaitForAcknowledged("absent", last)
	t.Logf("figure the backlog was delivered in %v", time.Since(start).Round(time.Second))
	s.absent.Deliveries().ExpectRange(t, "absent", 1, last)
	c.WaitForAgreement(harness.StreamTimeout)
}

// TestChaosIdleStreamsWriteNothing brings streams into each state in which they can rest, and checks that neither
// waiting nor reading them appends to the Raft log. A full run watches the log for 65 s.
func TestChaosIdleStreamsWriteNothing(t *testing.T) {
	harness.LimitedParallel(t)
	window := time.Duration(harness.NewChaos(t).ChooseSize(6, 65)) * time.Second
	failing := harness.Subscriber{Respond: func(harness.Delivery) int { return http.StatusBadRequest }}
	c := cluster.Start(t, cluster.Options{Functions: harness.NewRecords(t).FunctionsYAML(
		new(harness.Subscriber).Function(t, "done", "SubscribeStream", "orders,empty"),
		harness.Function{Name: "paused", Annotations: map[string]string{"SubscribeStream": "orders"}},
		failing.Function(t, "failing", "SubscribeStream", "orders", "StreamMaxAge", "48h"),
		new(harness.Subscriber).Function(t, "expiring", "SubscribeStream", "expired", "StreamMaxAge", "1s"),
		new(harness.Subscriber).Function(t, "conflicting", "SubscribeStream", "Private:disputed"),
		new(harness.Subscriber).Function(t, "disputing", "SubscribeStream", "Public:disputed"),
	)})
	orders := harness.StreamClient{T: t, Cluster: c, Stream: "orders"}
	expired := harness.StreamClient{T: t, Cluster: c, Stream: "expired"}
	orders.WaitForSubscribers("done", "failing", "paused")
	expired.WaitForSubscribers("expiring")
	w := harness.WorkerCluster{T: t, Cluster: c}
	// Messages wait for an absent worker and for a paused function.
	absentWorker := startStreamWorker(w, "absent", &harness.Subscriber{}, "empty", "orders")
	empty := harness.StreamClient{T: t, Cluster: c, Stream: "empty"}
	empty.WaitForSubscribers("absent")
	absentWorker.Stop()
	w.WaitForReadyWorkers("absent", harness.Exactly(0))
	operatorURL := fmt.Sprintf("http://127.0.0.1:%d", c.Ports()["edge-0"]["internal"])
	if out, err := harness.RunEdgeClient(t, operatorURL, "", "pause", "paused"); err != nil {
		t.Fatalf("pausing: %v: %s", err, out)
	}
	orders.PublishMany(3, 10)
	expired.PublishMany(3, 10)
	harness.StreamClient{T: t, Cluster: c, Stream: "unsubscribed"}.PublishMany(3, 10)
	orders.WaitForAcknowledged("done", 3)
	orders.WaitFor("failing", "has dead letters", func(got harness.Subscription) bool { return got.FailedCount == 3 })

	// Statistics and elections also append entries, but not in every window.
	c.Eventually(harness.StreamTimeout+4*window, fmt.Sprint("the log does not grow for ", window), func() error {
		before := harness.WaitForHealthyQueue(c, harness.StreamTimeout).GetCommitIndex()
		for end := time.Now().Add(window); time.Now().Before(end); {
			harness.Sleep(time.Second)
			orders.Metadata()
			empty.Subscription("absent")
			orders.Read("/messages", &struct{}{})
			if after := harness.WaitForHealthyQueue(c, harness.StreamTimeout).GetCommitIndex(); after != before {
				return fmt.Errorf("it grew from index %d to %d", before, after)
			}
		}
		return nil
	})
}
