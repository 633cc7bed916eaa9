package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"sync"
	"testing"
	"time"
)

// asked is a number of replicas that a Deployment was asked for, and when a watch told of it.
type asked struct {
	replicas int
	at       time.Time
}

// numbers are what spec.replicas of a Deployment is, and then each change of it.
type numbers <-chan asked

// follow watches spec.replicas of a Deployment until the test ends.
func follow(t *testing.T, deployment string) numbers {
	t.Helper()
	changes, last := make(chan asked, 1000), -1
	newAPI(t).watch(t, "/apis/apps/v1/namespaces/"+namespace+"/deployments?watch=1&fieldSelector=metadata.name%3D"+deployment, func(at time.Time, _ string, raw json.RawMessage) {
		var d struct{ Spec struct{ Replicas int } }
		if json.Unmarshal(raw, &d) != nil || d.Spec.Replicas == last {
			return
		}
		last = d.Spec.Replicas
		select {
		case changes <- asked{last, at}:
		case <-t.Context().Done():
		}
	})
	return changes
}

// next waits for the next number.
func (n numbers) next(t *testing.T, patience time.Duration) asked {
	t.Helper()
	select {
	case now := <-n:
		return now
	case <-time.After(patience):
		explain(t)
		t.Fatalf("spec.replicas has not changed for %v", patience)
		return asked{}
	}
}

// until waits for one number, whatever comes before it.
func (n numbers) until(t *testing.T, patience time.Duration, replicas int) asked {
	t.Helper()
	for deadline := time.Now().Add(patience); ; {
		if now := n.next(t, time.Until(deadline)); now.replicas == replicas {
			return now
		}
	}
}

// unchanged fails if the number has changed since it was last looked at. by is whom the test suspects.
func (n numbers) unchanged(t *testing.T, by string) {
	t.Helper()
	select {
	case now := <-n:
		t.Fatalf("%s changed spec.replicas to %d", by, now.replicas)
	default:
	}
}

// scaling is what explain says of a function whose only target is Concurrency.
type scaling struct {
	Replicas int // that it is to have
	Signals  []struct {
		Value   float64 // calls open on average
		Unknown string  // why there is no Value, or only a part of it
	}
}

func scalingOf(t *testing.T, function string) (scaling, error) {
	t.Helper()
	var is struct{ Scaling scaling }
	out := explained(t, function)
	if err := json.Unmarshal([]byte(out), &is); err != nil || len(is.Scaling.Signals) != 1 {
		return is.Scaling, fmt.Errorf("%w: %s", errNotYet, out)
	}
	return is.Scaling, nil
}

// counted waits until the scaler knows how many calls a function has open on average, within a third.
func counted(t *testing.T, function string, calls int) {
	t.Helper()
	eventually(t, 60*time.Second, fmt.Sprintf("%d calls of %s are counted", calls, function), func() error {
		is, err := scalingOf(t, function)
		if err == nil && (is.Signals[0].Unknown != "" || math.Abs(is.Signals[0].Value-float64(calls)) > float64(calls)/3) {
			err = fmt.Errorf("%w: %+v", errNotYet, is)
		}
		return err
	})
}

// crowd keeps a number of calls open at one time: each caller calls again when its call has ended.
type crowd struct {
	what  string
	call  func(caller int) error
	stops []chan struct{}
	work  sync.WaitGroup

	mu           sync.Mutex // guards the fields below
	calls, fails int
	first        error
}

// gather makes a crowd of nobody yet. When the test ends, none of its calls may have failed.
func gather(t *testing.T, what string, call func(caller int) error) *crowd {
	t.Helper()
	c := &crowd{what: what, call: call}
	t.Cleanup(func() {
		c.are(0)
		c.work.Wait()
		if c.fails > 0 {
			t.Errorf("%s: %d of %d failed, the first: %v", c.what, c.fails, c.calls, c.first)
		}
		t.Logf("figure %s: %d, %d failed", c.what, c.calls, c.fails)
	})
	return c
}

// are sets how many callers there are. Those who go finish their call.
func (c *crowd) are(n int) {
	for len(c.stops) > n {
		last := len(c.stops) - 1
		close(c.stops[last])
		c.stops = c.stops[:last]
	}
	for len(c.stops) < n {
		caller, stop := len(c.stops), make(chan struct{})
		c.stops = append(c.stops, stop)
		c.work.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				err := c.call(caller)
				c.mu.Lock()
				c.calls++
				if err != nil {
					c.fails++
					if c.first == nil {
						c.first = fmt.Errorf("at %s: %w", time.Now().Format(time.TimeOnly), err)
					}
				}
				c.mu.Unlock()
			}
		})
	}
}

// patient has no limit of time for a whole call, and keeps connections for a crowd.
var patient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 100}}

// fetch reads a whole answer, which must be a 200.
func fetch(url string) error {
	answer, err := patient.Get(url)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s: %s %.200s", url, answer.Status, body)
	}
	return err
}
