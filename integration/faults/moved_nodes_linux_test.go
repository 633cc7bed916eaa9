package faults

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/testnet"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	// staleNamesTime is how long the names stay wrong after the last restart. It covers several elections.
	staleNamesTime = 4 * time.Second
	// Nodes 0 to 2 begin at the places 0 to 2. Nobody has used these two before.
	freshPlace, sparePlace = 3, 4
)

// nodeMove says where each queue node is after a restart, and how it gets there.
type nodeMove struct {
	places    [3]int
	isRolling bool
}

// allNodeMoves returns each permutation of the addresses and each reuse of one, in a rolling and in a full restart.
func allNodeMoves() (moves []nodeMove) {
	arrangements := [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}
	for taker := range 3 {
		for _, giver := range []int{(taker + 1) % 3, (taker + 2) % 3} {
			places := [3]int{0, 1, 2}
			places[taker] = giver
			places[giver] = freshPlace
			arrangements = append(arrangements, places)
		}
	}
	for _, places := range arrangements {
		moves = append(moves, nodeMove{places: places}, nodeMove{places: places, isRolling: true})
	}
	return moves
}

// Containers and pods can get each other's addresses in a restart, while DNS still has the old ones.
func TestChaosQueueNodesAtOtherAddresses(t *testing.T) {
	harness.TimedParallel(t)
	if !testnet.Isolate(t) {
		return
	}
	moves := []nodeMove{{places: [3]int{0, 2, 1}}, {places: [3]int{0, 2, freshPlace}, isRolling: true}}
	if harness.NewChaos(t).IsFullSize {
		moves = allNodeMoves()
	}
	dns := testnet.StartDNS(t)
	slots := make(chan struct{}, 3)
	var running sync.WaitGroup
	for number, move := range moves {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprintf("%+v", move), func(t *testing.T) { testNodeMove(t, startNamedStack(t, dns, number), move) })
		})
	}
	running.Wait()
}

func testNodeMove(t *testing.T, s *namedStack, move nodeMove) {
	s.await("the queue is whole", s.checkWhole)
	stopWrites := startSteadyWrites(t, s)
	if move.isRolling {
		restartInTurn(s, move.places)
	} else {
		s.stopNodes(0, 1, 2)
		for node, place := range move.places {
			s.startNode(node, place)
		}
	}
	if move.places != [3]int{0, 1, 2} {
		s.await("a node logs the wrong address", func() error {
			if !strings.Contains(s.logs(), "member counts as down until its address is right") {
				return harness.ErrConditionNotMet
			}
			return nil
		})
	}
	harness.Sleep(staleNamesTime)

	s.updateNames()
	correctedAt := time.Now()
	s.await("a write succeeds", func() error { return s.requestValue(http.MethodPost, "after") })
	testkit.CheckDuration(t, "from the right names to a write", time.Since(correctedAt), 10*time.Second)
	s.await("the queue is whole", s.checkWhole)
	testkit.CheckDuration(t, "from the right names to a whole queue", time.Since(correctedAt), 10*time.Second)

	for _, key := range stopWrites() {
		s.await("an acknowledged value is there", func() error { return s.requestValue(http.MethodGet, key) })
	}
	if strings.Contains(s.logs(), "different histor") {
		t.Error("a node logs different histories, want one history")
	}
}

// restartInTurn moves one node at a time. If each one's address is still taken, one of them moves twice.
func restartInTurn(s *namedStack, places [3]int) {
	for waiting := []int{0, 1, 2}; len(waiting) > 0; {
		node, place := waiting[0], sparePlace
		if i := slices.IndexFunc(waiting, func(node int) bool {
			return s.places[node] == places[node] || !slices.Contains(s.places[:], places[node])
		}); i >= 0 {
			node = waiting[i]
			place = places[node]
			waiting = slices.Delete(waiting, i, i+1)
		}
		s.stopNodes(node)
		s.startNode(node, place)
		harness.Sleep(time.Second) // of writes
	}
}

// startSteadyWrites keeps the edge's connections busy. stop returns the keys whose writes were acknowledged.
func startSteadyWrites(t *testing.T, s *namedStack) (stop func() []string) {
	done := make(chan struct{})
	var acknowledged []string
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ; i++ {
			if key := fmt.Sprint("key", i); s.requestValue(http.MethodPost, key) == nil {
				acknowledged = append(acknowledged, key)
			}
			select {
			case <-done:
				return
			case <-time.After(50 * time.Millisecond):
			}
		}
	})
	stop = sync.OnceValue(func() []string {
		close(done)
		writer.Wait()
		return acknowledged
	})
	t.Cleanup(func() { stop() })
	return stop
}
