package faults

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/history"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// smallDiskStack is a stack whose queue nodes each have their own small disk. The functions a, b and c get async calls,
// and site wakes, sleeps and receives events.
type smallDiskStack struct {
	*cluster.Cluster
	t         *testing.T
	cli       harness.CLI
	data      harness.DataClient
	records   harness.Records
	bodyBytes int

	mu       sync.Mutex // guards the fields below
	lastCall int
	digests  map[string]string // by URI, of the accepted calls that have not been checked
}

func startSmallDiskStack(t *testing.T, nodeCount, megabytes, bodyBytes int) *smallDiskStack {
	s := &smallDiskStack{t: t, records: harness.NewRecords(t), bodyBytes: bodyBytes, digests: map[string]string{}}
	functions := []harness.Function{{
		Name:        "site",
		Annotations: map[string]string{"SubscribeEvents": "news", "ReplicasAtStart": "1"},
	}}
	for _, name := range []string{"a", "b", "c"} {
		functions = append(functions, harness.Function{
			Name:        name,
			Annotations: map[string]string{"NumberParallelRequest": "16", "NumberParallelRequestPerPod": "16"},
		})
	}
	s.Cluster = cluster.Start(t, cluster.Options{
		State:     mountDisks(t, nodeCount, megabytes),
		Queues:    nodeCount,
		Functions: s.records.FunctionsYAML(functions...),
		Extra: `jobs:
  yearly:
    command: ["true"]
    annotations: {SlimFaas/Job: "true", SlimFaas/Schedules: '[{"Schedule":"0 0 29 2 *"}]'}
`,
		Env: []string{"QUEUE_ELECTION_TIMEOUT=2s"},
	})
	s.cli = harness.NewCLI(t, s.Cluster)
	s.data = harness.DataClient{T: t, Cluster: s.Cluster}
	return s
}

// submit makes an async call, and returns an error unless it gets the wanted status.
func (s *smallDiskStack) submit(function string, wantStatus int) error {
	status, body, err := s.send(function)
	return harness.CheckStatus(status, wantStatus, body, err)
}

func (s *smallDiskStack) send(function string) (status int, body []byte, err error) {
	s.mu.Lock()
	s.lastCall++
	uri := fmt.Sprintf("/%s/%d?hash=1", function, s.lastCall)
	s.mu.Unlock()
	content := bytes.Repeat([]byte(uri), s.bodyBytes/len(uri))
	status, body, err = s.Do(0, http.MethodPost, "/async-function/"+function+uri, nil, content)
	if status == http.StatusAccepted {
		digest := fmt.Sprintf("%x %d", sha256.Sum256(content), len(content))
		s.mu.Lock()
		defer s.mu.Unlock()
		s.digests[uri] = digest
	}
	return status, body, err
}

// submitUpTo makes calls until their bodies have the given size, or one gets 429. It returns the accepted bytes.
func (s *smallDiskStack) submitUpTo(function string, maxBytes int) (acceptedBytes int) {
	senderCount := min(16, 1+(512<<10)/s.bodyBytes)
	var senders sync.WaitGroup
	var mu sync.Mutex
	deadline := time.Now().Add(testkit.Timeout(3 * time.Minute))
	for range senderCount {
		senders.Go(func() {
			for isDone := false; !isDone && time.Now().Before(deadline); {
				status, _, _ := s.send(function) // other failures are repeated
				if s.bodyBytes > 100<<10 && s.usedPercent("queue-0") > 70 {
					harness.Sleep(time.Duration(s.bodyBytes) * 150) // 7 MB/s, as a node measures its disk once a second
				}
				mu.Lock()
				if status == http.StatusAccepted {
					acceptedBytes += s.bodyBytes
				}
				isDone = status == http.StatusTooManyRequests || acceptedBytes >= maxBytes
				mu.Unlock()
			}
		})
	}
	senders.Wait()
	return acceptedBytes
}

// cancelCalls cancels the calls of a paused function.
func (s *smallDiskStack) cancelCalls(function string) {
	s.t.Helper()
	s.cli.Run("calls "+function+" --cancel", 0, "")
	maps.DeleteFunc(s.digests, func(uri, _ string) bool { return strings.HasPrefix(uri, "/"+function+"/") })
}

// awaitDeliveries waits until no call is unfinished, and checks that every accepted one has arrived with its body.
func (s *smallDiskStack) awaitDeliveries() {
	s.t.Helper()
	for _, function := range []string{"a", "b", "c"} {
		s.Eventually(3*time.Minute, "the calls of "+function+" have finished", func() error {
			nodes, err := s.Counters()
			if err != nil {
				return err
			}
			newest := slices.MaxFunc(nodes, func(a, b history.Counters) int { return cmp.Compare(a.Applied, b.Applied) })
			if counts := newest.Functions[function]; counts.Unfinished() > 0 {
				return fmt.Errorf("%+v", counts)
			}
			return nil
		})
		for _, request := range s.records.Requests(s.t, function) {
			if s.digests[request.URI] == request.Body {
				delete(s.digests, request.URI)
			}
		}
	}
	if len(s.digests) > 0 {
		s.t.Fatalf("%d accepted calls have not arrived with their bodies, want 0", len(s.digests))
	}
}

// awaitNewWork waits until calls, runs, messages and data are accepted.
func (s *smallDiskStack) awaitNewWork() {
	s.t.Helper()
	startedAt := time.Now()
	s.Eventually(40*time.Second, "new work is accepted", func() error {
		if err := s.post("/async-function/c/", http.StatusAccepted); err != nil {
			return err // a large body would be uploaded before it is refused
		}
		return errors.Join(s.submit("c", http.StatusAccepted), s.post("/job/yearly", http.StatusAccepted),
			s.post("/publish-stream/orders", http.StatusAccepted), s.post("/data/sets/"+rand.Text(), http.StatusOK))
	})
	s.t.Logf("new work was accepted after %v", time.Since(startedAt).Round(100*time.Millisecond))
}

func (s *smallDiskStack) post(path string, wantStatus int) error {
	status, body, err := s.Do(0, http.MethodPost, path, http.Header{"Content-Type": {"application/json"}}, []byte("{}"))
	if err := harness.CheckStatus(status, wantStatus, body, err); err != nil {
		return fmt.Errorf("POST %s: %w", path, err)
	}
	return nil
}

func (s *smallDiskStack) usedPercent(node string) float64 {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(nodeDir(s.Cluster, node), &stat); err != nil {
		s.t.Error(err)
	}
	usedBlocks := stat.Blocks - stat.Bfree
	return 100 * float64(usedBlocks) / float64(usedBlocks+stat.Bavail)
}

// fill resizes the other files on the nodes' disks, so that each has the given usage if possible.
func (s *smallDiskStack) fill(percent float64, nodes ...string) {
	s.t.Helper()
	for _, node := range nodes {
		dir := nodeDir(s.Cluster, node)
		var stat syscall.Statfs_t
		harness.Must(s.t, syscall.Statfs(dir, &stat))
		usedBlocks := float64(stat.Blocks - stat.Bfree)
		size := int64((percent/100*(usedBlocks+float64(stat.Bavail)) - usedBlocks) * float64(stat.Bsize))
		filler := filepath.Join(dir, "foreign")
		info, err := os.Stat(filler)
		if err == nil && size <= 0 {
			harness.Must(s.t, os.Truncate(filler, max(0, info.Size()+size)))
		} else if err == nil {
			size += info.Size()
		}
		if size > 0 {
			_ = exec.Command("fallocate", "-l", fmt.Sprint(size), filler).Run() // the node may have taken some space
		}
	}
}

// checkLevel returns an error unless the nodes report the level.
func (s *smallDiskStack) checkLevel(want float64, nodes ...string) error {
	for _, node := range nodes {
		if got := harness.QueueNodeMetric(s.t, s.Cluster, node, "slimfaas_queue_disk_level"); got != want {
			return fmt.Errorf("%s is at level %g with %.1f %%, want %g", node, got, s.usedPercent(node), want)
		}
	}
	return nil
}

// backUp checks that a backup succeeds, or says how much space it needs. No node may exit.
func (s *smallDiskStack) backUp(path string) (succeeded bool) {
	s.t.Helper()
	pids := map[string]int{}
	for _, node := range s.Queues() {
		pids[node] = s.PID(node)
	}
	out, err := s.runQueue(nil, "backup", "--wait", "80s", "--force", path)
	s.t.Logf("queue backup: %s", strings.TrimSpace(out))
	if err != nil && !missingSpace.MatchString(out) {
		s.t.Errorf("queue backup failed with %q, want success or the missing space", out)
	}
	for node, want := range pids {
		if got := s.PID(node); got != want {
			s.t.Errorf("after the backup, %s has the process ID %d, want %d", node, got, want)
		}
	}
	return err == nil
}

var missingSpace = regexp.MustCompile(`needs \d+ MiB, so free at least \d+ MiB more`)

func (s *smallDiskStack) runQueue(env []string, args ...string) (string, error) {
	args = append([]string{"queue"}, args...)
	command := exec.CommandContext(s.t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), args...)
	command.Dir = s.cli.Dir
	command.Env = append(s.Env(), env...)
	out, err := command.CombinedOutput()
	return string(out), err
}

var (
	warningLine = regexp.MustCompile(`time=(\S+) level=(?:WARN|ERROR) msg=("[^"]*"|\w+).*`)
	diskWords   = regexp.MustCompile(`disk|space|% full`)
	// linesOfEachLevel are logged when the test moves a disk to another level.
	linesOfEachLevel = []string{
		`"disk usage level changed"`, `"disk nearly full; ballast released"`, `"disk nearly full; transferring leadership"`,
	}
)

// checkLogRate checks that no program has logged a message about a disk twice within a minute of one run.
func (s *smallDiskStack) checkLogRate(fromOffsets map[string]int) {
	s.t.Helper()
	for _, process := range append(s.Queues(), "edge-0", "scaler-0") {
		log := s.Log(process)
		loggedAt := map[string]time.Time{}
		for _, match := range warningLine.FindAllStringSubmatch(log[min(fromOffsets[process], len(log)):], -1) {
			message := match[2]
			if !diskWords.MatchString(match[0]) || slices.Contains(linesOfEachLevel, message) {
				continue
			}
			at, err := time.Parse(time.RFC3339, match[1])
			harness.Must(s.t, err)
			if since := at.Sub(loggedAt[message]); since < 59*time.Second {
				s.t.Errorf("%s logged %s again after %v, want at most once a minute", process, message, since)
			}
			loggedAt[message] = at
		}
	}
}
