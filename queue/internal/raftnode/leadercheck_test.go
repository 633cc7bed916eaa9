package raftnode

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Before a linearizable read, the leader checks with a majority that it still leads. A check that began
// before the reader arrived does not prove that.
func TestReadersShareOnlyChecksThatBeginAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results := make(chan error)
		checks := &sharedLeaderChecks{verify: func() error { return <-results }}
		// Each call of joinNextCheck stands for a reader, and returns the check that the reader must wait
		// for.
		first := checks.joinNextCheck()
		synctest.Wait() // the first check is under way
		second, third := checks.joinNextCheck(), checks.joinNextCheck()
		if second == first {
			t.Fatal("a reader joined the running check, want it to wait for the next one")
		}
		if third != second {
			t.Fatal("two readers that arrived during a check got separate checks, want them to share one")
		}
		results <- nil
		synctest.Wait()
		select {
		case <-second.done:
			t.Fatal("a reader was confirmed by a check that began before it arrived")
		default:
		}
		errDeposed := errors.New("deposed")
		results <- errDeposed
		<-first.done
		<-second.done
		if first.err != nil {
			t.Errorf("error of the first check = %v, want nil", first.err)
		}
		if !errors.Is(second.err, errDeposed) {
			t.Errorf("error of the second check = %v, want %v", second.err, errDeposed)
		}
		synctest.Wait()
		last := checks.joinNextCheck() // a reader that arrives after all earlier checks have finished
		results <- nil
		<-last.done
	})
}

func TestManyReadersDuringADiskStallCauseNoElection(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		const electionTimeout = 2 * time.Second
		c := newStallingCluster(t, func(config *Config) {
			config.ElectionTimeout = electionTimeout
			config.WriteTimeout = time.Minute
		})
		// Wait until every node may vote.
		c.waitForAdmission()
		leaderIndex := c.waitForLeader()
		leader, follower := c.nodes[leaderIndex], c.nodes[(leaderIndex+1)%3]
		term := leader.Term()

		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		var reads, timeouts atomic.Int64
		for range 200 {
			wg.Go(func() {
				for ctx.Err() == nil && leader.IsLeader() {
					err := leader.ReadBarrier(ctx)
					if err == nil {
						reads.Add(1)
					} else if errors.Is(err, context.DeadlineExceeded) {
						timeouts.Add(1)
					}
				}
			})
		}
		eventually(t, "reads", func() bool { return reads.Load() > 1000 })
		resume := c.stallDisk(leaderIndex)
		// Proposing any command, here call number 1 without a payload, makes the leader write to its stalled
		// disk.
		wg.Go(func() { _, _, _ = leader.Propose(ctx, acceptCallCommands(1, nil)) })
		// Wait until the 200 readers have timed out twice each on average, which takes two election timeouts.
		eventually(t, "timeouts or an election", func() bool {
			return timeouts.Load() >= 2*200 || follower.Leader() != leader.Name()
		})
		if got := follower.Leader(); got != leader.Name() {
			t.Fatalf("the follower's leader during the stall = %q, want %q", got, leader.Name())
		}
		if got := follower.Term(); got != term {
			t.Fatalf("the follower's term during the stall = %d, want %d", got, term)
		}
		resume()
		readsBefore := reads.Load()
		eventually(t, "reads after the stall", func() bool { return reads.Load() > readsBefore })
	})
}
