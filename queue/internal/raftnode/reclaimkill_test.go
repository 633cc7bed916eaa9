package raftnode

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// reclaimProcessEnv makes the test binary run reclaimUntilKilled. Its value is a killPlan in JSON.
const reclaimProcessEnv = "RAFTNODE_TEST_RECLAIM"

// The two ways in which a node reclaims space.
const (
	stepTrim    = "moving payloads and deleting segments"
	stepRelease = "releasing free pages"
)

// killPlan describes one round, whose backlog begins with the call Round*backlogCalls.
type killPlan struct {
	Dir   string
	Round uint64
	Step  string
	Delay time.Duration // from the beginning of the step to the kill
}

func (p killPlan) config() Config {
	return Config{
		Name:          "queue-0",
		Members:       []Member{{Name: "queue-0", RaftAddress: "127.0.0.1:0"}},
		ListenAddress: "127.0.0.1:0",
		Dir:           p.Dir,
		Log:           slog.New(slog.DiscardHandler),
		WriteTimeout:  time.Minute,
		StatDisk: func(string) (disk.Space, error) {
			return disk.Space{UsedPercent: 86, FreeBytes: 1 << 30, TotalBytes: 7 << 30}, nil
		},
	}
}

// survives reports whether a call of this round or the one before is still queued at the kill.
func (p killPlan) survives(call uint64) bool {
	return call%4 == 0 || (p.Step == stepTrim && call/backlogCalls == p.Round)
}

// reclaimUntilKilled stores a backlog, cancels the calls that do not survive, and kills the process during the plan's
// step. It prints "finished" if the step was faster.
func reclaimUntilKilled(encodedPlan string) error {
	var plan killPlan
	if err := json.Unmarshal([]byte(encodedPlan), &plan); err != nil {
		return err
	}
	n, err := Open(plan.config())
	if err != nil {
		return err
	}
	ctx := context.Background()
	for !n.IsServingAsLeader() {
		notify.Sleep(ctx, time.Millisecond)
	}
	propose := func(commands []raftcmd.Command) (err error) {
		for range 20 { // a proposal can time out on a busy machine, and these are safe to apply twice
			if _, _, err = n.Propose(ctx, commands); !isUnknownOrNotSubmitted(err) {
				break
			}
		}
		return err
	}
	var cancels []raftcmd.Command
	for call := (plan.Round - 2) * backlogCalls; call < (plan.Round+1)*backlogCalls; call++ {
		if call/backlogCalls == plan.Round {
			if err := propose(acceptCallCommands(call, backlogPayload(call))); err != nil {
				return err
			}
		}
		if call/backlogCalls == plan.Round-2 || !plan.survives(call) {
			cancels = append(cancels, raftcmd.Cancel{ID: callID(call)})
		}
	}
	step := n.makeRoomForSnapshot
	if plan.Step == stepRelease {
		if err := n.makeRoomForSnapshot(); err != nil {
			return err
		}
		step = func() error { return n.store.ReleaseFreePages(0, plan.Round%2 == 0) }
	}
	if err := propose(cancels); err != nil {
		return err
	}
	if err := n.store.Flush(n.store.AppliedIndex()); err != nil {
		return err
	}
	kill := func() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) }
	time.AfterFunc(plan.Delay, kill)
	if err := step(); err != nil {
		return err
	}
	fmt.Println("finished")
	kill()
	select {}
}

// With SLIMFAAS_BASE_BIN, the queue program in that directory must also accept each directory as the kill left it.
func TestKillWhileReclaimingLosesNothing(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	wantKills := 2
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		wantKills = 50
	}
	for seed, step := range []string{stepTrim, stepRelease} {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		plan := killPlan{Dir: t.TempDir(), Round: 2, Step: step}
		maxDelay := map[string]time.Duration{stepTrim: 400 * time.Millisecond, stepRelease: 10 * time.Millisecond}[step]
		kills := 0
		for ; kills < wantKills && plan.Round < uint64(10*wantKills); plan.Round++ {
			plan.Delay = time.Duration(random.Float64() * float64(maxDelay))
			if runUntilKilled(t, plan) {
				kills++
				maxDelay += maxDelay / 8
			} else {
				maxDelay = plan.Delay
			}
			checkWithBaseRelease(t, plan.Dir)
			checkSurvivors(t, plan)
		}
		t.Logf("%s: %d of %d kills came before it had finished", step, kills, plan.Round-2)
	}
}

// runUntilKilled runs one round in a child process, and reports whether the kill interrupted the step.
func runUntilKilled(t *testing.T, plan killPlan) (wasInterrupted bool) {
	t.Helper()
	encodedPlan, err := json.Marshal(plan)
	if err != nil {
		t.Fatal(err)
	}
	process := exec.CommandContext(t.Context(), os.Args[0])
	process.Env = append(os.Environ(), reclaimProcessEnv+"="+string(encodedPlan))
	out, err := process.CombinedOutput()
	if got := fmt.Sprint(err); got != "signal: killed" {
		t.Fatalf("%+v: the process ended with %s, want a kill:\n%s", plan, got, out)
	}
	return !bytes.Contains(out, []byte("finished"))
}

func checkWithBaseRelease(t *testing.T, dir string) {
	t.Helper()
	bin := os.Getenv("SLIMFAAS_BASE_BIN")
	if bin == "" {
		return
	}
	out, err := exec.CommandContext(t.Context(), filepath.Join(bin, "queue"), "inspect", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("queue inspect of the base release failed: %v\n%s", err, out)
	}
	if strings.Contains(string(out), "lost") {
		t.Fatalf("queue inspect of the base release reports a loss:\n%s", out)
	}
}

func checkSurvivors(t *testing.T, plan killPlan) {
	t.Helper()
	n, err := Open(plan.config())
	if err != nil {
		t.Fatalf("%+v: Open() after the kill failed: %v", plan, err)
	}
	defer func() {
		if err := n.Stop(context.WithoutCancel(t.Context())); err != nil {
			t.Errorf("Stop() failed: %v", err)
		}
	}()
	eventually(t, "leadership", n.IsServingAsLeader)
	for call := max(2, plan.Round-1) * backlogCalls; call < (plan.Round+1)*backlogCalls; call++ {
		if plan.survives(call) {
			checkQueued(t, n, call)
		}
	}
	if err := n.store.Verify(); err != nil {
		t.Fatalf("%+v: Verify() failed: %v", plan, err)
	}
}
