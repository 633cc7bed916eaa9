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

const clockShift = 30 * 24 * time.Hour

// queuePrograms chooses the program that each queue node runs from its next start on.
type queuePrograms struct {
	t   *testing.T
	dir string // holds a symbolic link for each node that does not run the cluster's own program
}

func newQueuePrograms(t *testing.T) queuePrograms { return queuePrograms{t, t.TempDir()} }

func (p queuePrograms) prelude() string {
	return fmt.Sprintf(`[ -e '%[1]s'/"$QUEUE_NAME" ] && exec '%[1]s'/"$QUEUE_NAME" "$@"`, p.dir)
}

// use sets the program of the nodes. An empty program is the cluster's own.
func (p queuePrograms) use(program string, nodes ...string) {
	p.t.Helper()
	for _, node := range nodes {
		must(p.t, os.RemoveAll(filepath.Join(p.dir, node)))
		if program != "" {
			must(p.t, os.Symlink(program, filepath.Join(p.dir, node)))
		}
	}
}

// restartNode stops a queue node in an orderly way, and waits until all nodes follow one leader again.
func restartNode(c *cluster.Cluster, name string) {
	before := c.PID(name)
	c.Signal(name, syscall.SIGTERM)
	c.Eventually(30*time.Second, name+" has restarted", func() error {
		if pid := c.PID(name); pid == 0 || pid == before {
			return errNotYet
		}
		return nil
	})
	healthy(c, 30*time.Second)
}

// timedCall is the part of an async call's status that clocks affect.
type timedCall struct {
	State      string
	EnqueuedAt time.Time
}

// enqueueWork sends an async call to the function "work", and returns its id. Retries count once if key is set.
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
		return wantStatus(status, http.StatusAccepted, body, err)
	})
	return id
}

// awaitCallState waits until an async call has this state.
func awaitCallState(c *cluster.Cluster, id, state string) (call timedCall) {
	c.Eventually(30*time.Second, "the call is "+state, func() error {
		status, body, err := c.Get(0, "/async-calls/"+id)
		if err := wantStatus(status, http.StatusOK, body, err); err != nil {
			return err
		}
		if err := json.Unmarshal(body, &call); err != nil || call.State == state {
			return err
		}
		return fmt.Errorf("%w: %s", errNotYet, body)
	})
	return call
}

// checkDelaysWork checks that a long delay holds a call back, that a short one ends, and that idempotency keys count.
func checkDelaysWork(t *testing.T, c *cluster.Cluster, key string) timedCall {
	t.Helper()
	long, began := enqueueWork(c, "1h", key), time.Now()
	awaitCallState(c, enqueueWork(c, "1s", ""), "Succeeded")
	if took := time.Since(began); took < time.Second {
		t.Errorf("a call with a delay of 1s succeeded after %s", took)
	}
	if again := enqueueWork(c, "1h", key); again != long {
		t.Errorf("the idempotency key gave the calls %s and %s", long, again)
	}
	return awaitCallState(c, long, "Waiting")
}

func awaitBodyWith(c *cluster.Cluster, path, text string) {
	c.Eventually(30*time.Second, path+" has "+text, func() error {
		_, body, err := c.Get(0, path)
		if err == nil && !strings.Contains(string(body), text) {
			err = fmt.Errorf("%w: %.500s", errNotYet, body)
		}
		return err
	})
}

func TestASkewedQueueNodeIsReportedAndDoesNotLead(t *testing.T) {
	inCompany(t)
	const skewed = "queue-0"
	programs := newQueuePrograms(t)
	programs.use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), clockShift), skewed)
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{"queue": programs.prelude()}, Functions: newRecords(t).yaml(fn{name: "work"}),
	})
	s := store{t, c, 0}
	s.want("POST sets/week?ttl=604800000", "x", http.StatusOK, anything)

	const problem = "The clock of the queue node queue-0 is ahead."
	c.Eventually(30*time.Second, "ls reports the skew", func() error {
		ls := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "ls")
		ls.Env = append(c.Env(), "SLIMFAAS_URL="+c.URL(0))
		out, _ := ls.CombinedOutput() // the exit code may tell of the problem
		if !strings.Contains(string(out), problem) {
			return fmt.Errorf("%w: %s", errNotYet, out)
		}
		return nil
	})
	o := newOperator(t, c)
	if out := o.must("status"); !strings.Contains(out, "clock is 720h0m0s ahead") {
		t.Errorf("queue status does not name the skew:\n%s", out)
	}
	if out, err := o.queue("transfer", "--to", skewed, "--wait", "3s"); err == nil || !strings.Contains(out, "its clock is off") {
		t.Errorf("queue transfer to the skewed node: %v\n%s", err, out)
	}

	for range 2 {
		c.Kill(healthy(c, 30*time.Second).GetLeader())
		if call := checkDelaysWork(t, c, "key"); time.Until(call.EnqueuedAt) > time.Minute {
			t.Errorf("a call was accepted at %s", call.EnqueuedAt)
		}
	}
	s.want("GET sets/week", "", http.StatusOK, "x")
	c.Agreed(30 * time.Second)
	if log := c.Log(skewed); !strings.Contains(log, "clocks of two nodes differ") || strings.Contains(log, "dispatching") {
		t.Errorf("the skewed node should warn, and never dispatch:\n%s", log)
	}
}

func TestASingleNodeRecoversFromAClockThatWasAhead(t *testing.T) {
	inCompany(t)
	programs := newQueuePrograms(t)
	programs.use(cluster.WithShiftedClock(t, filepath.Join(cluster.Bin(), "queue"), clockShift), "queue-0")
	c := cluster.Start(t, cluster.Options{
		Queues: 1, Prelude: map[string]string{"queue": programs.prelude()}, Functions: newRecords(t).yaml(fn{name: "work"}),
		Extra: "jobs:\n  hello:\n    command: [echo, hello]\n    annotations: {SlimFaas/Job: \"true\"}\n",
	})
	jobRunner{t, c}.known("hello")
	status, body, err := c.Do(0, http.MethodPost, "/job-schedules/hello", jsonBody, []byte(`{"Schedule":"* * * * *"}`))
	must(t, wantStatus(status, http.StatusCreated, body, err))
	soon, later := enqueueWork(c, "3s", ""), enqueueWork(c, "1h", "early")

	programs.use("", "queue-0")
	restartNode(c, "queue-0")
	if call := checkDelaysWork(t, c, "late"); time.Until(call.EnqueuedAt) > time.Minute {
		t.Errorf("a call was accepted at %s", call.EnqueuedAt)
	}
	awaitCallState(c, soon, "Succeeded")
	awaitCallState(c, later, "Waiting")
	if again := enqueueWork(c, "1h", "early"); again != later {
		t.Errorf("the idempotency key gave the calls %s and %s", later, again)
	}
	s := store{t, c, 0}
	s.want("POST sets/long?ttl=3600000", "x", http.StatusOK, anything)
	s.want("POST sets/short?ttl=500", "x", http.StatusOK, anything)
	s.gone("sets/short")
	s.want("GET sets/long", "", http.StatusOK, "x")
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
