package integration

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// upgradeOrders has each kind of program first once, and last once.
var upgradeOrders = [][]string{{"edge", "queue", "scaler"}, {"queue", "scaler", "edge"}, {"scaler", "edge", "queue"}}

// TestUpgradeUnderLoad replaces the programs of another commit by ours, one kind after the other and node by node,
// while clients call functions and run jobs. The leader of a kind goes last, so each build follows the other one for a
// while. Whatever the order, every accepted call is delivered, every run of a job begins once, schedules go on, and a
// call fails only with the connection of an edge that ends: `make upgrade BASE=REF`.
func TestUpgradeUnderLoad(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no other commit to begin with: make upgrade BASE=REF")
	}
	for _, order := range upgradeOrders {
		t.Run(strings.Join(order, ", "), func(t *testing.T) {
			u := upgrade{t: t, done: t.TempDir()}
			load := newUpgradeLoad(t)
			u.c = cluster.Start(t, cluster.Options{
				Edges: 2, Scalers: 2, Programs: base, Prelude: u.preludes(), Functions: load.functions(), Extra: load.jobs(),
			})
			load.start(u.c)
			for _, kind := range order {
				for _, name := range u.nodes(kind) {
					began := time.Now()
					u.replace(kind, name)
					if kind == "edge" {
						load.edgeEnded(began, time.Now())
					}
					load.schedule(name)
					pace(3 * time.Second) // load on both builds together
				}
			}
			load.judge()
		})
	}
}

// upgrade replaces nodes of a running stack.
type upgrade struct {
	t    *testing.T
	c    *cluster.Cluster
	done string // a folder with a file for each node that runs our program from its next start on
}

func (u upgrade) preludes() map[string]string {
	preludes := map[string]string{}
	for _, kind := range upgradeOrders[0] {
		preludes[kind] = fmt.Sprintf(`[ -e '%s'/"$%s_NAME" ] && exec '%s' "$@"`,
			u.done, strings.ToUpper(kind), filepath.Join(cluster.Bin(), kind))
	}
	return preludes
}

// nodes of a kind, its leader last.
func (u upgrade) nodes(kind string) []string {
	names := u.c.Names(kind + "-")
	if kind == "edge" {
		return names
	}
	leader := map[string]func(int) string{"queue": u.c.QueueLeader, "scaler": u.c.ScalerLeader}[kind](0)
	return append(slices.DeleteFunc(names, func(name string) bool { return name == leader }), leader)
}

// replace one node, and wait until the new program takes part.
func (u upgrade) replace(kind, name string) {
	u.t.Helper()
	if err := os.WriteFile(filepath.Join(u.done, name), nil, 0o600); err != nil {
		u.t.Fatal(err)
	}
	ours, err := os.Stat(filepath.Join(cluster.Bin(), kind))
	if err != nil {
		u.t.Fatal(err)
	}
	before := u.c.PID(name)
	u.c.Signal(name, syscall.SIGTERM)
	u.c.Eventually(60*time.Second, name+" runs the new program", func() error {
		pid := u.c.PID(name)
		if pid == 0 || pid == before {
			return errNotYet
		}
		program, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
		if err == nil && !os.SameFile(program, ours) {
			err = errors.New("it runs another program")
		}
		return err
	})
	switch kind {
	case "queue":
		healthy(u.c, 60*time.Second)
	case "scaler":
		u.c.ScalerLeader(0)
	case "edge":
		edgeReturns(u.c, slices.Index(u.c.Names("edge-"), name), before)
	}
}

// TestJobsWaitForTheUpgrade: while one queue node is of a release that knows no jobs, these are refused with the reason, whoever leads.
// Nothing else notices. Jobs run when that node is upgraded: `make upgrade BASE=REF`.
func TestJobsWaitForTheUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no other commit to begin with: make upgrade BASE=REF")
	}
	upgraded := filepath.Join(t.TempDir(), "upgraded")
	const old = "queue-0"
	c := cluster.Start(t, cluster.Options{
		Prelude:   map[string]string{"queue": fmt.Sprintf(`[ "$QUEUE_NAME" = %s ] && [ ! -e '%s' ] && exec '%s' "$@"`, old, upgraded, filepath.Join(base, "queue"))},
		Functions: newRecords(t).yaml(fn{name: "work"}),
		Extra: `jobs:
  hello:
    command: [echo, hello]
    annotations: {SlimFaas/Job: "true"}
`,
	})
	ask := func() (int, string) {
		status, answer, err := c.Do(0, http.MethodPost, "/job/hello", jsonBody, []byte(`{}`))
		if err != nil {
			t.Fatal(err)
		}
		return status, string(answer)
	}
	for _, leads := range []bool{true, false} {
		for (c.QueueLeader(0) == old) != leads {
			c.Signal(c.QueueLeader(0), syscall.SIGTERM)
			healthy(c, 30*time.Second)
		}
		c.Eventually(20*time.Second, fmt.Sprintf("jobs are refused with the reason (the old node leads: %t)", leads), func() error {
			if status, answer := ask(); status == http.StatusAccepted {
				t.Skip("the other commit knows jobs")
			} else if status != http.StatusServiceUnavailable || !strings.Contains(answer, "older release") {
				return fmt.Errorf("%d %s", status, answer)
			}
			return nil
		})
		for _, path := range []string{"/function/work/", "/async-function/work/"} {
			if status, answer, err := c.Do(0, http.MethodPost, path, nil, nil); err != nil || status >= 300 {
				t.Errorf("%s: %d %s %v", path, status, answer, err)
			}
		}
	}
	if err := os.WriteFile(upgraded, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Signal(old, syscall.SIGTERM)
	j := jobRunner{t, c}
	c.Eventually(30*time.Second, "jobs are accepted", func() error {
		if status, answer := ask(); status != http.StatusAccepted {
			return fmt.Errorf("%d %s", status, answer)
		}
		return nil
	})
	j.until("hello", j.start("hello", `{}`), "Succeeded")
}

// TestDataWaitsForTheUpgrade: while one queue node keeps no data, /data is 503 with the reason, whoever leads. Calls
// notice nothing: `make upgrade BASE=REF`.
func TestDataWaitsForTheUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no other commit to begin with: make upgrade BASE=REF")
	}
	upgraded := filepath.Join(t.TempDir(), "upgraded")
	const old = "queue-0"
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{
			"queue": fmt.Sprintf(`[ "$QUEUE_NAME" = %s ] && [ ! -e '%s' ] && exec '%s/queue' "$@"`, old, upgraded, base),
		},
		Functions: newRecords(t).yaml(fn{name: "large"}),
	})
	s := store{t, c, 0}
	if s.ask("POST sets/a", "x").status == http.StatusOK {
		t.Skip("the other commit keeps data")
	}
	for _, leads := range []bool{true, false} {
		for (healthy(c, 30*time.Second).GetLeader() == old) != leads {
			c.Kill(c.QueueLeader(0))
		}
		for _, request := range []string{"GET sets/a", "GET files", "POST sets/a/incr", "DELETE hashsets/a", "POST files"} {
			s.want(request, "", 503, "older release")
		}
		if got := s.head("large", 2<<20); got != http.StatusServiceUnavailable {
			t.Errorf("a large file: %d", got)
		}
		x := bodies{t: t, c: c}
		x.succeeded(x.accepted(0, body{"beside", 2 << 20, 1}, 2<<20, ""))
	}
	if err := os.WriteFile(upgraded, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Signal(old, syscall.SIGTERM)
	c.Eventually(30*time.Second, "data is taken", func() error {
		if got := s.ask("POST sets/a/incr", "", "Idempotency-Key: first"); got.body != "1" {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	c.Agreed(30 * time.Second)
}

// TestKeysOfSchedulesDuringAnUpgrade: while one queue node keeps no keys of schedules, a repeat makes no second
// schedule, whoever leads, and the answer warns. When that node is upgraded, the key has the schedule: `make upgrade
// BASE=REF`.
func TestKeysOfSchedulesDuringAnUpgrade(t *testing.T) {
	base := os.Getenv("SLIMFAAS_BASE_BIN")
	if base == "" {
		t.Skip("no other commit to begin with: make upgrade BASE=REF")
	}
	upgraded := filepath.Join(t.TempDir(), "upgraded")
	const old = "queue-0"
	c := cluster.Start(t, cluster.Options{
		Prelude: map[string]string{
			"queue": fmt.Sprintf(`[ "$QUEUE_NAME" = %s ] && [ ! -e '%s' ] && exec '%s/queue' "$@"`, old, upgraded, base),
		},
		Functions: "  {}",
		Extra: `jobs:
  hello:
    command: [echo, hello]
    annotations: {SlimFaas/Job: "true"}
`,
	})
	j := jobRunner{t, c}
	j.known("hello")
	keyed := jsonBody.Clone()
	keyed.Set("Idempotency-Key", "nightly")
	first, began := "", time.Now()
	put := func(body string, warned bool) (id string) {
		t.Helper()
		c.Eventually(30*time.Second, fmt.Sprintf("a schedule is put (with a warning: %t)", warned), func() error {
			status, header, answer, err := c.Send(0, http.MethodPost, "/job-schedules/hello", keyed, []byte(body))
			id = string(answer)
			if err == nil && status == http.StatusCreated && (header.Get("Warning") != "") != warned {
				if warned && first == "" && time.Since(began) > 10*time.Second {
					t.Skip("the other commit knows keys of schedules")
				}
				return fmt.Errorf("the warning is %q", header.Get("Warning"))
			}
			return wantStatus(status, http.StatusCreated, answer, err)
		})
		return id
	}
	there := func(want ...string) {
		t.Helper()
		var all []struct{ Args []string }
		j.ask(http.MethodGet, "/job-schedules/hello", "", &all)
		if len(all) != 1 || !slices.Equal(all[0].Args, want) {
			t.Errorf("there are the schedules %+v, want one with %q", all, want)
		}
	}
	const schedule = `{"Schedule":"0 3 * * *"}`
	for _, leads := range []bool{true, false, true} {
		for (c.QueueLeader(0) == old) != leads {
			c.Signal(c.QueueLeader(0), syscall.SIGTERM)
			healthy(c, 30*time.Second)
		}
		id := put(schedule, true)
		there()
		if first != "" && id != first {
			t.Errorf("put as %s, and again as %s (the old node leads: %t)", first, id, leads)
		}
		first = id
	}
	if err := os.WriteFile(upgraded, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Signal(old, syscall.SIGTERM)
	if id := put(schedule, false); id != first {
		t.Errorf("put as %s, and after the upgrade as %s", first, id)
	}
	put(`{"Schedule":"0 3 * * *","Args":["new"]}`, false)
	there("new")
}
