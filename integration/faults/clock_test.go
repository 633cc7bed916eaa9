package integration

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// clockShift is how far ahead a skewed node's clock runs.
const clockShift = 30 * 24 * time.Hour

// QueueBinaries selects the binary that each queue node runs from its next start on.
type QueueBinaries struct {
	t   *testing.T
	dir string // holds a symbolic link for each node that does not run the default binary
}

// NewQueueBinaries returns a selection in which all nodes run the default binary.
func NewQueueBinaries(t *testing.T) QueueBinaries { return QueueBinaries{t, t.TempDir()} }

// prelude returns the shell prelude for the queue program that applies the selection.
func (p QueueBinaries) prelude() string {
	return fmt.Sprintf(`[ -e '%[1]s'/"$QUEUE_NAME" ] && exec '%[1]s'/"$QUEUE_NAME" "$@"`, p.dir)
}

// use selects program for the given nodes. An empty program means the cluster's default binary.
func (p QueueBinaries) use(program string, nodes ...string) {
	p.t.Helper()
	for _, node := range nodes {
		must(p.t, os.RemoveAll(filepath.Join(p.dir, node)))
		if program != "" {
			must(p.t, os.Symlink(program, filepath.Join(p.dir, node)))
		}
	}
}

// restartNode restarts a queue node with SIGTERM and waits until all nodes follow one leader again.
func restartNode(c *cluster.Cluster, name string) {
	before := c.PID(name)
	c.Signal(name, syscall.SIGTERM)
	c.Eventually(30*time.Second, name+" has restarted", func() error {
		if pid := c.PID(name); pid == 0 || pid == before {
			return errNotYet
		}
		return nil
	})
	waitForHealthyQueue(c, 30*time.Second)
}

// TimedCall is the part of an async call's status that depends on the clock.
type TimedCall struct {
	State      string
	EnqueuedAt time.Time
}

// enqueueWork submits an async call to the function "work" and returns its id. delay and key, if not empty,
// set SlimFaas-Delay and Idempotency-Key.
func enqueueWork(c *cluster.Cluster, delay, key string) (id string) {
	header := http.Header{}
	for name, value := range map[string]string{"SlimFaas-Delay": delay, "Idempotency-Key": key} {
		if value != "" {
			header.Set(name, value)
		}
	}
	c.Eventually(30*time.Second, "a call is accepted", func() error {
		status, got, body, err := c.Send(0, http.MethodPost, "/async-function/work/x", header, nil)
		id = got.Get("SlimFaas-Element-Id")
		return checkStatus(status, http.StatusAccepted, body, err)
	})
	return id
}

// waitForCallState waits until an async call has the given state.
func waitForCallState(c *cluster.Cluster, id, state string) (call TimedCall) {
	c.Eventually(30*time.Second, "the call is "+state, func() error {
		status, body, err := c.Get(0, "/async-calls/"+id)
		if err := checkStatus(status, http.StatusOK, body, err); err != nil {
			return err
		}
		if err := json.Unmarshal(body, &call); err != nil || call.State == state {
			return err
		}
		return fmt.Errorf("%w: %s", errNotYet, body)
	})
	return call
}

// checkDelaysWork checks that a long delay holds a call back, that a short delay expires, and that
// idempotency keys are honored. It returns the call with the long delay.
func checkDelaysWork(t *testing.T, c *cluster.Cluster, key string) TimedCall {
	t.Helper()
	long, start := enqueueWork(c, "1h", key), time.Now()
	waitForCallState(c, enqueueWork(c, "1s", ""), "Succeeded")
	if took := time.Since(start); took < time.Second {
		t.Errorf("a call with a delay of 1s succeeded after %s", took)
	}
	if again := enqueueWork(c, "1h", key); again != long {
		t.Errorf("the idempotency key gave the calls %s and %s", long, again)
	}
	return waitForCallState(c, long, "Waiting")
}

func waitForBodyContaining(c *cluster.Cluster, path, text string) {
	c.Eventually(30*time.Second, path+" has "+text, func() error {
		_, body, err := c.Get(0, path)
		if err == nil && !strings.Contains(string(body), text) {
			err = fmt.Errorf("%w: %.500s", errNotYet, body)
		}
		return err
	})
}

func TestSkewedQueueNodeIsReportedAndDoesNotLead(t *testing.T) {
	LimitedParallel(t)
	const skewed = "queue-0"
	programs := NewQueueBinaries(t)
	programs.use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), clockShift), skewed)
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{"queue": programs.prelude()}, Functions: NewRecords(t).functionsYAML(Function{name: "work"}),
	})
	data := DataClient{t, c, 0}
	data.want("POST sets/week?ttl=604800000", "x", http.StatusOK, anyBody)

	const problem = "The clock of the queue node queue-0 is ahead."
	c.Eventually(30*time.Second, "ls reports the skew", func() error {
		ls := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "ls")
		ls.Env = append(c.Env(), "SLIMFAAS_URL="+c.URL(0))
		out, _ := ls.CombinedOutput() // the exit code may be nonzero because of the problem
		if !strings.Contains(string(out), problem) {
			return fmt.Errorf("%w: %s", errNotYet, out)
		}
		return nil
	})
	admin := NewQueueAdmin(t, c)
	if out := admin.mustRun("status"); !strings.Contains(out, "clock is 720h0m0s ahead") {
		t.Errorf("queue status does not name the skew:\n%s", out)
	}
	if out, err := admin.run("transfer", "--to", skewed, "--wait", "3s"); err == nil || !strings.Contains(out, "its clock is off") {
		t.Errorf("queue transfer to the skewed node: %v\n%s", err, out)
	}

	for range 2 {
		c.Kill(waitForHealthyQueue(c, 30*time.Second).GetLeader())
		if call := checkDelaysWork(t, c, "key"); time.Until(call.EnqueuedAt) > time.Minute {
			t.Errorf("a call was accepted at %s", call.EnqueuedAt)
		}
	}
	data.want("GET sets/week", "", http.StatusOK, "x")
	c.Agreed(30 * time.Second)
	if log := c.Log(skewed); !strings.Contains(log, "clocks of two nodes differ") || strings.Contains(log, "dispatching") {
		t.Errorf("the skewed node should warn, and never dispatch:\n%s", log)
	}
}

func TestSingleNodeRecoversFromClockThatWasAhead(t *testing.T) {
	LimitedParallel(t)
	programs := NewQueueBinaries(t)
	programs.use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), clockShift), "queue-0")
	c := cluster.Start(t, cluster.Options{
		Queues: 1, Prelude: map[string]string{"queue": programs.prelude()}, Functions: NewRecords(t).functionsYAML(Function{name: "work"}),
		Extra: "jobs:\n  hello:\n    command: [echo, hello]\n    annotations: {SlimFaas/Job: \"true\"}\n",
	})
	JobClient{t, c}.waitForJob("hello")
	status, body, err := c.Do(0, http.MethodPost, "/job-schedules/hello", JSONHeader, []byte(`{"Schedule":"* * * * *"}`))
	must(t, checkStatus(status, http.StatusCreated, body, err))
	soon, later := enqueueWork(c, "3s", ""), enqueueWork(c, "1h", "early")

	programs.use("", "queue-0")
	restartNode(c, "queue-0")
	if call := checkDelaysWork(t, c, "late"); time.Until(call.EnqueuedAt) > time.Minute {
		t.Errorf("a call was accepted at %s", call.EnqueuedAt)
	}
	waitForCallState(c, soon, "Succeeded")
	waitForCallState(c, later, "Waiting")
	if again := enqueueWork(c, "1h", "early"); again != later {
		t.Errorf("the idempotency key gave the calls %s and %s", later, again)
	}
	data := DataClient{t, c, 0}
	data.want("POST sets/long?ttl=3600000", "x", http.StatusOK, anyBody)
	data.want("POST sets/short?ttl=500", "x", http.StatusOK, anyBody)
	data.waitForExpiry("sets/short")
	data.want("GET sets/long", "", http.StatusOK, "x")
	if os.Getenv("SLIMFAAS_FULL") == "1" { // the next due time is up to a minute away
		c.Eventually(90*time.Second, "the schedule starts a run", func() error {
			_, body, err := c.Get(0, "/job/hello")
			if err == nil && !strings.Contains(string(body), "Succeeded") {
				err = fmt.Errorf("%w: %s", errNotYet, body)
			}
			return err
		})
	}
}
