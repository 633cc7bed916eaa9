package transparency

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// needsBatch reports whether the scenario changes its function, which it can therefore share only with its batch.
// Such a function sleeps until the batch begins, and soon after it has ended.
func (s scenario) needsBatch() bool {
	return (s.state != warm && s.state != controlDown) || s.annotations != nil || s.isolated
}

// batchKey is the same for the scenarios of a batch. By default, those differ only in their setting.
func (s scenario) batchKey() string {
	if !s.needsBatch() || s.isolated {
		return s.fullName()
	}
	return cmp.Or(s.batchName, s.name) + "," + string(s.state)
}

func (s scenario) function() string {
	if s.needsBatch() {
		return fmt.Sprintf("%s-%08x", s.state, crc32.ChecksumIEEE([]byte(s.batchKey())))
	}
	return string(s.state) + "-" + string(s.server)
}

// A batch is the scenarios that go through one cold start or one stop together. Most scenarios need neither, and are
// alone in theirs.
type batch struct {
	*stack
	scenarios []scenario
	watchdog  watchdog

	isSelected atomic.Bool // at least one of the scenarios runs
	waking     sync.Once
	unsent     atomic.Int32  // the scenarios that do not wait for the cold start yet
	underWay   atomic.Int32  // the scenarios that have not reached the application yet
	openCount  atomic.Int32  // the exchanges through the edge that have not ended
	stopped    chan struct{} // closed when the stop has begun
}

// batches returns the batches of the scenarios.
func (st *stack) batches(scenarios []scenario) (all []*batch) {
	byKey := map[string]*batch{}
	for _, s := range scenarios {
		b := byKey[s.batchKey()]
		if b == nil {
			b = &batch{stack: st, stopped: make(chan struct{})}
			byKey[s.batchKey()] = b
			all = append(all, b)
		}
		b.scenarios = append(b.scenarios, s)
		b.unsent.Add(1)
		b.underWay.Add(1)
	}
	return all
}

func (b *batch) planned() (longest time.Duration) {
	for _, s := range b.scenarios {
		longest = max(longest, s.planned())
	}
	return longest
}

// noteSent lets the function start once all scenarios wait for it.
func (b *batch) noteSent() {
	if s := b.scenarios[0]; b.unsent.Add(-1) == 0 && s.state == asleep {
		time.AfterFunc(s.coldStart, func() { b.openGate(s.startGate()) })
	}
}

// startGate returns the gate that holds the function's start until the requests for it are waiting.
func (s scenario) startGate() string {
	if s.state != asleep {
		return ""
	}
	return s.function()
}

func (fx *fixture) openGate(name string) { _ = os.WriteFile(filepath.Join(fx.dir, name), nil, 0o600) }

// operate sends an operator's request.
func (st *stack) operate(t *testing.T, method, path, body string) {
	err := cluster.Await(t.Context(), hangMargin, func() error { // a busy scaler may not respond in time
		code, response, err := st.Do(0, method, path, nil, []byte(body))
		if err == nil && code >= 300 {
			return fmt.Errorf("%d %s", code, response)
		}
		return err
	})
	if err != nil {
		t.Errorf("%s %s: %v, want 2xx", method, path, err)
	}
}

// wake returns as soon as the function is ready.
func (st *stack) wake(t *testing.T, s scenario) {
	function := s.function()
	st.With(t).Eventually(hangMargin, function+" is ready", func() error {
		code, body, err := st.Do(0, http.MethodPost, "/wake-function/"+function+"?wait=10s", nil, nil)
		return harness.CheckStatus(code, http.StatusNoContent, body, err)
	})
	if s.stop.leavesOneReplica() {
		st.operate(t, http.MethodPut, "/scale/"+function, `{"Replicas": 2, "ForSeconds": 600}`)
		harness.WaitForReadyReplicas(st.With(t), function, 2)
		harness.Sleep(5 * time.Second) // during its slow start, the second replica would get few of the exchanges
	}
}
