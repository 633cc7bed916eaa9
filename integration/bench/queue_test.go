//go:build bench

package bench

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"
)

var (
	rounds     = flag.Int("rounds", 5, "alternating rounds")
	profileDir = flag.String("profiles", "",
		"absolute `directory` for profiles of the queue nodes in each measured interval")
	onlyContender = flag.String("only", "", "measure only this `contender`; the edge benchmarks take a list")
	onlyCase      = flag.String("row", "", "measure only this `case`, as client/512; for the edge, a list, as tls,h2")
	baseBinDir    = flag.String("against", "",
		"compare with the programs of another commit in this `directory`, and with nothing else")
	manyFunctionsCount = flag.Int("functions", 10000, "in the table of the edge that has many")
	measureDuration    = flag.Duration("length", 3*time.Second, "of one measured interval")
)

const warmUp = 500 * time.Millisecond

// programDir holds the helper commands that TestMain builds.
var programDir string

func TestMain(median *testing.M) {
	flag.StringVar(&programDir, "programs", "", "`directory` with this package's commands, if they are already built")
	flag.Parse()
	if programDir != "" {
		os.Exit(median.Run())
	}
	dir, err := os.MkdirTemp("", "slimfaas-bench-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "making a directory for the programs:", err)
		os.Exit(1)
	}
	programDir = dir
	build := exec.Command("go", "build", "-o", dir+"/", "./peer", "./reader", "./backend", "./proxy", "./echo")
	build.Stderr = os.Stderr
	exitCode := 1
	if err := build.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "building peers, reader and backend:", err)
	} else {
		exitCode = median.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(exitCode)
}

// The names of the contenders, the systems that the queue benchmarks compare. Those other than SlimFaas are
// called peers.
const (
	slimFaasContender   = "slimfaas"
	jetStreamSyncAlways = "jetstream-sync-always"
	jetStreamDefault    = "jetstream-default"
)

// acceptThresholds lists the minimum ratios of SlimFaas's accept rate to that of a peer.
var acceptThresholds = []struct {
	name     string
	peer     string
	mode     string
	callers  int
	minRatio float64
}{
	{"client_sync_64", jetStreamSyncAlways, "client", 64, 1.1},
	{"client_sync_512", jetStreamSyncAlways, "client", 512, 1.3},
	{"client_default_64", jetStreamDefault, "client", 64, 0.5},
	{"client_default_512", jetStreamDefault, "client", 512, 1.2},
	{"http_sync_64", jetStreamSyncAlways, "http", 64, 1.0},
	{"http_default_64", jetStreamDefault, "http", 64, 0.6},
	{"http_default_512", jetStreamDefault, "http", 512, 1.0},
}

// queueCase identifies a row of the results. mode is "client" (the queue's client library), "http" (through
// the edge or gateway) or "delivered" (the delivery rate).
type queueCase struct {
	contender, mode string
	callers         int
}

// TestBenchQueueAccept measures how many 1 KiB calls per second three nodes accept. In every round each
// contender starts with empty storage and runs alone.
func TestBenchQueueAccept(t *testing.T) {
	if *baseBinDir != "" {
		compareQueues(t)
		return
	}
	samplesByCase := map[queueCase]samples{}
	for round := range *rounds {
		order := []string{slimFaasContender, jetStreamSyncAlways, jetStreamDefault}
		if round%2 == 1 {
			order = []string{jetStreamDefault, jetStreamSyncAlways, slimFaasContender}
		}
		for _, contender := range order {
			if *onlyContender != "" && *onlyContender != contender {
				continue
			}
			ok := t.Run(fmt.Sprintf("round-%d-%s", round+1, contender), func(t *testing.T) {
				measureClient, measureHTTP := startContender(t, contender)
				for _, callers := range []int{64, 512} {
					for _, mode := range []string{"client", "http"} {
						if *onlyCase != "" && *onlyCase != fmt.Sprintf("%s/%d", mode, callers) {
							continue
						}
						measure := map[string]measureFunc{"client": measureClient, "http": measureHTTP}[mode]
						s := measure(t, callers, warmUp, *measureDuration)
						benchCase := queueCase{contender, mode, callers}
						samplesByCase[benchCase] = append(samplesByCase[benchCase], s)
						t.Logf("%-22s %-6s %3d callers: %6.0f/s p50 %v p99 %v servers %v client %v failed %d",
							contender, mode, callers, s.rate, s.p50, s.p99, s.serverCPU, s.clientCPU, s.failedCalls)
					}
				}
			})
			if !ok {
				t.FailNow()
			}
		}
	}
	if *onlyContender != "" || *onlyCase != "" {
		return
	}
	fmt.Printf("\nCalls accepted, %d alternating rounds of %v, medians; "+
		"three nodes on this machine, 1 KiB random bytes\n", *rounds, *measureDuration)
	rows := [][]string{
		{"way", "callers", "who", "accepted/s", "p50 ms", "p99 ms", "servers µs/call", "client µs/call",
			"fsyncs/call", "entries/call"},
	}
	for _, mode := range []string{"client", "http"} {
		for _, callers := range []int{64, 512} {
			for _, contender := range []string{slimFaasContender, jetStreamSyncAlways, jetStreamDefault} {
				median := samplesByCase[queueCase{contender, mode, callers}].medianByRate()
				row := []string{
					mode, fmt.Sprint(callers), contender, fmt.Sprintf("%.0f", median.rate), formatMillis(median.p50),
					formatMillis(median.p99),
					formatMicros(median.serverCPU), formatMicros(median.clientCPU), "", "",
				}
				if contender == slimFaasContender {
					row[8], row[9] = fmt.Sprintf("%.4f", median.fsyncsPerCall), fmt.Sprintf("%.4f", median.raftEntriesPerCall)
				}
				rows = append(rows, row)
			}
		}
	}
	printTable(rows)
	for _, threshold := range acceptThresholds {
		reportRoundsAtLeast(threshold.name, threshold.peer,
			samplesByCase[queueCase{slimFaasContender, threshold.mode, threshold.callers}],
			samplesByCase[queueCase{threshold.peer, threshold.mode, threshold.callers}], threshold.minRatio)
	}
}

// measureFunc measures a contender under load from concurrent callers.
type measureFunc func(t *testing.T, callers int, warmUpDuration, duration time.Duration) sample

func startContender(t *testing.T, contender string) (measureClient, measureHTTP measureFunc) {
	t.Helper()
	if contender == slimFaasContender {
		stack := startStack(t)
		return stack.measureClient, stack.measureHTTP
	}
	p := startPeer(t, map[string]string{jetStreamSyncAlways: "always", jetStreamDefault: "default"}[contender])
	return p.measureClient, p.measureHTTP
}

func formatMillis(d time.Duration) string {
	return fmt.Sprintf("%.2f", float64(d)/float64(time.Millisecond))
}

func formatMicros(d time.Duration) string {
	return fmt.Sprintf("%.0f", float64(d)/float64(time.Microsecond))
}
