package upgrade

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// TestQueueNodesThatAreTooOldAreRefused starts from the release before the last. Each way of going on must keep the
// calls that were accepted before and during it.
func TestQueueNodesThatAreTooOldAreRefused(t *testing.T) {
	oldQueue := os.Getenv("SLIMFAAS_TOO_OLD_QUEUE")
	if oldQueue == "" {
		t.Skip("no queue of the release before the last: make upgrade")
	}
	for name, proceed := range map[string]func(s *mixedQueue){
		"one node tries the upgrade, and goes back": func(s *mixedQueue) {
			s.restart("", "queue-0")
			s.waitForRefusal("queue-0")
			s.storeCall()
			s.restart(oldQueue, "queue-0")
		},
		"one node is left behind, and follows later": func(s *mixedQueue) {
			s.restart("", "queue-0", "queue-1")
			s.waitForRefusal("queue-1")
			s.storeCall()
			s.restart("", "queue-2")
		},
		"all nodes stop, and start with ours": func(s *mixedQueue) {
			s.Stop(syscall.SIGTERM)
			s.binaries.Use("", s.Queues()...)
			s.Run()
			for _, node := range s.Queues() {
				if log := s.Log(node); strings.Contains(log, refusal) {
					s.t.Errorf("%s has refused a node because of a saved report:\n%s", node, log)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := &mixedQueue{t: t, binaries: harness.NewQueueBinarySelector(t)}
			s.Cluster = cluster.New(t, cluster.Options{
				Prelude:   map[string]string{"queue": s.binaries.PreExecScript()},
				Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "work"}),
			})
			s.binaries.Use(oldQueue, s.Queues()...)
			s.Run()
			s.storeCall()
			proceed(s)
			harness.WaitForHealthyQueue(s.Cluster, time.Minute)
			s.storeCall()
			for _, id := range s.calls {
				waitForBodyContaining(s.Cluster, "/async-calls/"+id, "Waiting")
			}
			s.WaitForAgreement(time.Minute)
		})
	}
}

const refusal = "a member runs a release that is too old"

// A mixedQueue is a stack whose queue nodes may run different releases.
type mixedQueue struct {
	*cluster.Cluster
	t        *testing.T
	binaries harness.QueueBinarySelector
	calls    []string // the IDs of the accepted calls
}

// restart stops the nodes, which then start with the given program. An empty path means ours.
func (s *mixedQueue) restart(program string, nodes ...string) {
	s.binaries.Use(program, nodes...)
	for _, node := range nodes {
		oldPID := s.PID(node)
		s.Signal(node, syscall.SIGTERM)
		s.Eventually(time.Minute, node+" has restarted", func() error {
			if slices.Contains([]int{0, oldPID}, s.PID(node)) {
				return harness.ErrConditionNotMet
			}
			return nil
		})
	}
}

func (s *mixedQueue) waitForRefusal(node string) {
	s.Eventually(time.Minute, node+" names the upgrade step", func() error {
		if log := s.Log(node); !strings.Contains(log, refusal) || !strings.Contains(log, "upgrade all queue nodes to") {
			return fmt.Errorf("its log ends with %q", log[max(0, len(log)-500):])
		}
		return nil
	})
}

// storeCall waits until the queue accepts a call, which then waits for an hour.
func (s *mixedQueue) storeCall() { s.calls = append(s.calls, harness.EnqueueWork(s.Cluster, "1h", "")) }
