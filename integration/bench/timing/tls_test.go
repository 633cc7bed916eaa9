//go:build timing

package timing

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// TestTimingTLS measures how much mutual TLS on all internal links slows down accepting async calls. It
// submits 1 KiB of random bytes with the queue client to two three-node stacks, one with TLS and one without,
// alternating every second.
//
// The CPU time per accept is summed over the three nodes, and is more reliable than the rate on a busy
// machine or disk. The results have no limit, and are precise only with the 12 turns of SLIMFAAS_FULL=1.
func TestTimingTLS(t *testing.T) {
	const turnDuration = time.Second
	turns := 2
	if os.Getenv("SLIMFAAS_FULL") != "" {
		turns = 12
	}
	rec := harness.NewRecords(t)
	stacks := map[string]*tlsStack{"plain": newTLSStack(t, rec, "false"), "TLS": newTLSStack(t, rec, "true")}
	for _, callers := range []int{64, 512} {
		rates, medians, cpuByStack := map[string][]float64{}, map[string][]time.Duration{}, map[string]time.Duration{}
		acceptedByStack := map[string]int{}
		for turn := range turns {
			order := []string{"plain", "TLS"}
			if turn%2 == 1 {
				slices.Reverse(order)
			}
			for _, name := range order {
				s := stacks[name]
				cpuBefore := s.cpuTime(t)
				acceptedCount, elapsed, median := measureAccepts(t, s.client, callers, turnDuration)
				cpuByStack[name] += s.cpuTime(t) - cpuBefore
				acceptedByStack[name] += acceptedCount
				rates[name], medians[name] = append(rates[name], float64(acceptedCount)/elapsed.Seconds()),
					append(medians[name], median)
			}
		}
		text := fmt.Sprintf("%d callers, median of %d turns of %v:", callers, turns, turnDuration)
		for _, name := range []string{"plain", "TLS"} {
			slices.Sort(rates[name])
			slices.Sort(medians[name])
			r := rates[name]
			text += fmt.Sprintf(" %s %.0f accepts/s (%.0f to %.0f, p50 %v, CPU %v per accept);",
				name, r[turns/2], r[0], r[turns-1],
				medians[name][turns/2].Round(10*time.Microsecond),
				(cpuByStack[name] / time.Duration(acceptedByStack[name])).Round(time.Microsecond))
		}
		t.Logf("%s TLS/plain %.2f of the rate, %.2f of the CPU", text, rates["TLS"][turns/2]/rates["plain"][turns/2],
			float64(cpuByStack["TLS"])/float64(
				acceptedByStack["TLS"])/(float64(cpuByStack["plain"])/float64(acceptedByStack["plain"])))
	}
}

// tlsStack is a stack, with or without TLS, and a client for its queue.
type tlsStack struct {
	client    *queueclient.Client
	queuePIDs []int // one for each queue node
}

func newTLSStack(t *testing.T, rec harness.Records, enableTLS string) *tlsStack {
	t.Helper()
	c := cluster.Start(t, cluster.Options{
		Functions: rec.FunctionsYAML(harness.Function{Name: "idle"}),
		Env:       []string{"SLIMFAAS_LOCAL_TLS=" + enableTLS},
	})
	secrets := filepath.Join(c.State, "secrets")
	token, err := secretfile.Read(secrets, "token-edge")
	if err != nil {
		t.Fatal(err)
	}
	tlsFiles, err := tlsconf.Open(filepath.Join(secrets, "edge-0"), slog.New(slog.DiscardHandler)) // nil without TLS
	if err != nil {
		t.Fatal(err)
	}
	o := queueclient.Options{Token: token, Name: "timing", RPCTimeout: 10 * time.Second}
	if tlsFiles != nil {
		o.TLS = tlsFiles.Client(tlsconf.Names("queue"))
	}
	s := &tlsStack{}
	for i := range 3 {
		name := fmt.Sprintf("queue-%d", i)
		o.Endpoints = append(o.Endpoints, fmt.Sprintf("http://127.0.0.1:%d", c.Ports()[name]["api"]))
		s.queuePIDs = append(s.queuePIDs, c.PID(name))
	}
	s.client = queueclient.New(o)
	t.Cleanup(s.client.Close)
	return s
}

// cpuTime returns the CPU time that the three queue nodes have used so far.
func (s *tlsStack) cpuTime(t *testing.T) time.Duration {
	t.Helper()
	return harness.MustCPUTime(t, s.queuePIDs)
}

// measureAccepts submits calls for an undeployed function, and returns their number, the elapsed time and the
// median latency.
func measureAccepts(
	t *testing.T, client *queueclient.Client, callers int, turnDuration time.Duration,
) (acceptedCount int, elapsed, median time.Duration) {
	t.Helper()
	payload := make([]byte, 1<<10)
	_, _ = rand.Read(payload)
	ctx, cancel := context.WithTimeout(t.Context(), turnDuration+10*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	latencies := make([][]time.Duration, callers)
	start := time.Now()
	for i := range callers {
		wg.Go(func() {
			for time.Since(start) < turnDuration {
				id := make([]byte, 16)
				_, _ = rand.Read(id)
				id[6], id[8] = id[6]&0x0f|0x70, id[8]&0x3f|0x80 // set the version and variant bits of a UUIDv7
				sentAt := time.Now()
				r, err := client.Do(ctx, &wire.Op{Op: &wire.Op_Accept{Accept: &wire.Accept{
					Id:       id,
					Function: "nobody",
					Payload:  bytes.Clone(payload),
					Size:     uint64(len(payload)),
				}}})
				if err != nil || r.GetCode() != wire.Code_CODE_OK {
					t.Errorf("accepting a call = %v, %v, want CODE_OK", r, err)
					return
				}
				latencies[i] = append(latencies[i], time.Since(sentAt))
			}
		})
	}
	wg.Wait()
	elapsed = time.Since(start)
	allLatencies := slices.Concat(latencies...)
	if len(allLatencies) == 0 {
		t.Fatal("nothing was accepted")
	}
	slices.Sort(allLatencies)
	return len(allLatencies), elapsed, allLatencies[len(allLatencies)/2]
}
