//go:build compose

package compose

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// info is the part of GET /cluster that tests read.
type info struct {
	Queue  struct{ Leader string }
	Scaler struct{ Leader string }
	Edges  []struct{ Name string }
}

// whole waits until every program of the installation is there and does its part.
func (s *stack) whole(t *testing.T) (i info) {
	t.Helper()
	eventually(t, "the installation is whole", func() error {
		for _, edge := range []string{entry, second} {
			if status, answer, _, err := send(http.MethodGet, edge+"/ready", ""); err != nil || status != http.StatusOK {
				return fmt.Errorf("an edge is not ready: %d %s %w", status, answer, err)
			}
		}
		i = info{}
		_, answer, _, err := send(http.MethodGet, operators+"/cluster", "")
		if err == nil {
			err = json.Unmarshal([]byte(answer), &i)
		}
		if err != nil || len(i.Edges) != 2 || i.Queue.Leader == "" || i.Scaler.Leader == "" {
			return fmt.Errorf("%s %w", answer, err)
		}
		_, err = s.composeWith(nil, "exec", "-T", i.Queue.Leader, "/queue", "status")
		return err
	})
	return i
}

// load calls a function that is awake all the time, and hands over async calls until it is told to end.
type load struct {
	stop     chan struct{}
	work     sync.WaitGroup
	sent     atomic.Int64
	async    atomic.Int64 // accepted
	refused  atomic.Int64
	mu       sync.Mutex
	accepted []string
	failed   []string
}

// startLoad calls a function from some callers, and lets others hand over async calls until there are as many as wanted. A caller that is
// refused the connection, or loses it, asks the other edge, as a load balancer would.
func startLoad(function string, async int) *load {
	l := &load{stop: make(chan struct{})}
	for caller := range 4 {
		l.work.Go(func() {
			edges := []string{entry, second}
			for i := caller; ; i++ {
				select {
				case <-l.stop:
					return
				case <-time.After(5 * time.Millisecond):
				}
				l.sent.Add(1)
				status, answer, _, err := send(http.MethodGet, edges[i%2]+"/function/"+function+"/hello/x", "")
				if err != nil {
					status, answer, _, err = send(http.MethodGet, edges[(i+1)%2]+"/function/"+function+"/hello/x", "")
				}
				if err != nil || status != http.StatusOK {
					l.mu.Lock()
					l.failed = append(l.failed, fmt.Sprintf("%s %d %s %v", time.Now().Format(time.StampMilli), status, answer, err))
					l.mu.Unlock()
				}
			}
		})
	}
	for caller := range 8 {
		l.work.Go(func() {
			for i := caller; l.async.Load() < int64(async); i++ {
				status, _, header, err := send(http.MethodPost, []string{entry, second}[i%2]+"/async-function/"+function+"/hello/x", "")
				if err != nil || status != http.StatusAccepted {
					l.refused.Add(1)
					time.Sleep(20 * time.Millisecond) // as a client does that sends it again
					continue
				}
				l.async.Add(1)
				l.mu.Lock()
				l.accepted = append(l.accepted, header.Get("SlimFaas-Element-Id"))
				l.mu.Unlock()
			}
		})
	}
	return l
}

// reached waits until as many async calls were accepted.
func (l *load) reached(t *testing.T, n int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d async calls are accepted", n), func() error {
		if have := l.async.Load(); have < int64(n) {
			return fmt.Errorf("%d are", have)
		}
		return nil
	})
}

// end stops the callers. No sync call may have failed, and every async call that was accepted has to succeed.
func (l *load) end(t *testing.T, what string) {
	t.Helper()
	close(l.stop)
	l.work.Wait()
	if len(l.failed) > 0 {
		t.Errorf("%s: %d of %d warm calls failed, the first: %s", what, len(l.failed), l.sent.Load(), l.failed[0])
	}
	ids := make(chan string)
	var lost atomic.Int64
	var wait sync.WaitGroup
	for range 8 {
		wait.Go(func() {
			for id := range ids {
				if err := succeeded(id); err != nil {
					if lost.Add(1) == 1 {
						t.Errorf("%s: %v", what, err)
					}
				}
			}
		})
	}
	for _, id := range l.accepted {
		ids <- id
	}
	close(ids)
	wait.Wait()
	t.Logf("figure %s: %d warm calls, %d failed; %d async calls accepted, %d lost; %d refused and sent again", what,
		l.sent.Load(), len(l.failed), len(l.accepted), lost.Load(), l.refused.Load())
}

// deaths kills one program after the other while calls run.
func deaths(t *testing.T, s *stack) {
	s.function(t, "busy", nil)
	known(t, "busy")
	if err := hello("busy"); err != nil {
		t.Fatal(err)
	}
	calls := sized(300, 2000)
	for _, victim := range []struct {
		name string
		find func(info) string
	}{
		{"the leading queue node", func(i info) string { return s.containers(t, i.Queue.Leader, "running")[0] }},
		{"an edge", func(info) string { return s.containers(t, "edge", "running")[0] }},
		{"the leading scaler", func(i info) string {
			for _, id := range s.containers(t, "scaler", "running") {
				if strings.Contains(i.Scaler.Leader, s.inspect(t, id).Config.Hostname) {
					return id
				}
			}
			t.Fatalf("no scaler is %s", i.Scaler.Leader)
			return ""
		}},
		{"docker-driver", func(info) string { return s.containers(t, "docker-driver", "running")[0] }},
	} {
		t.Run(victim.name, func(t *testing.T) {
			id := victim.find(s.whole(t))
			l := startLoad("busy", calls)
			l.reached(t, calls/3)
			s.kill(t, id)
			l.reached(t, calls)
			s.whole(t) // the results are read through an edge, which may be the one that is restarting
			l.end(t, "kill -9 of "+victim.name)
		})
	}
	t.Run("sleeping functions are called right after docker-driver died", func(t *testing.T) { storm(t, s) })
}

// storm calls many sleeping functions at once, first as usual, then right after docker-driver was killed.
func storm(t *testing.T, s *stack) {
	n := sized(8, 20)
	slowest := func(prefix string, before func()) time.Duration {
		names := make([]string, n)
		for i := range n {
			names[i] = fmt.Sprintf("%s-%d", prefix, i)
			s.function(t, names[i], nil)
		}
		known(t, names...)
		before()
		took, failed := make([]time.Duration, n), make([]error, n)
		var wait sync.WaitGroup
		for i, name := range names {
			wait.Go(func() {
				began := time.Now()
				failed[i] = hello(name)
				took[i] = time.Since(began)
			})
		}
		wait.Wait()
		if err := errors.Join(failed...); err != nil {
			t.Error(err)
		}
		t.Logf("figure %d sleeping functions called at once, %s: median %v, slowest %v", n, prefix, percentile(took, 50).Round(time.Millisecond), slices.Max(took).Round(time.Millisecond))
		return slices.Max(took)
	}
	s.whole(t)
	usual := slowest("usual", func() {})
	driver := s.containers(t, "docker-driver", "running")[0]
	if late := slowest("driverless", func() { s.kill(t, driver) }); full() && late > usual+2*time.Second {
		t.Errorf("the slowest took %v, and %v as usual", late, usual)
	}
}

// partition takes one queue node off the network while calls run.
func partition(t *testing.T, s *stack) {
	s.function(t, "cut", nil)
	known(t, "cut")
	if err := hello("cut"); err != nil {
		t.Fatal(err)
	}
	node := s.whole(t).Queue.Leader
	id := s.containers(t, node, "running")[0]
	calls := sized(300, 2000)
	l := startLoad("cut", calls)
	l.reached(t, calls/3)
	s.docker(t, "network", "disconnect", "slimfaas", id)
	l.reached(t, calls)
	s.docker(t, "network", "connect", "--alias", node, "slimfaas", id)
	l.end(t, "a partition of the leading queue node")
	s.whole(t)
}
