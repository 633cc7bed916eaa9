package helm

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// edgeClient calls the edges through their Service.
type edgeClient struct {
	url    string
	client *http.Client
}

// call returns the response's header, and an error unless the response is complete and has the wanted status.
func (e *edgeClient) call(method, path, key string, want int, headerPairs ...string) (http.Header, error) {
	header, _, err := e.fetch(method, path, key, want, headerPairs...)
	return header, err
}

// fetch is like call, and also returns the body.
func (e *edgeClient) fetch(method, path, key string, want int, headerPairs ...string) (http.Header, []byte, error) {
	request, err := http.NewRequest(method, e.url+path, http.NoBody)
	if err != nil {
		return nil, nil, err
	}
	if key != "" {
		request.Header.Set("SlimFaas-Api-Key", key)
	}
	for i := 0; i < len(headerPairs); i += 2 {
		request.Header.Set(headerPairs[i], headerPairs[i+1])
	}
	response, err := e.client.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != want {
		err = fmt.Errorf("%s %s: %s, want %d: %s", method, path, response.Status, want, body)
	}
	return response.Header, body, err
}

// load sends short, long and async calls to the frontend at fixed rates, and fails the test for each call that fails.
type load struct {
	edge               *edgeClient
	stop               func()
	short, long, async atomic.Int64 // successful calls
}

func startLoad(t *testing.T, edge *edgeClient) *load {
	ctx, cancel := context.WithCancel(t.Context())
	var calls sync.WaitGroup
	l := &load{edge: edge, stop: func() { cancel(); calls.Wait() }}
	t.Cleanup(l.stop)
	repeat := func(interval time.Duration, succeeded *atomic.Int64, method, path string, want int) {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for ctx.Err() == nil {
			calls.Go(func() {
				began := time.Now()
				if _, err := edge.call(method, path, apiKey, want); err != nil {
					t.Errorf("the call of %s failed after %v: %v", began.Format(time.TimeOnly), time.Since(began), err)
					return
				}
				succeeded.Add(1)
			})
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
	}
	calls.Go(func() {
		repeat(100*time.Millisecond, &l.short, http.MethodGet, "/function/frontend.shop/", http.StatusOK)
	})
	calls.Go(func() {
		repeat(2*time.Second, &l.long, http.MethodGet, "/function/frontend.shop/slow?ms=55000", http.StatusOK)
	})
	calls.Go(func() {
		repeat(200*time.Millisecond, &l.async, http.MethodPost, "/async-function/frontend.shop/events", http.StatusAccepted)
	})
	return l
}

// stopAndCheck waits for the open calls, and checks that the frontend has received as many async calls as
// were accepted.
func (l *load) stopAndCheck(op *operator) {
	op.t.Helper()
	l.stop()
	var received struct{ Total int64 }
	op.waitFor("all async calls are delivered", func() error {
		_, body, err := l.edge.fetch(http.MethodGet, "/function/frontend.shop/events", apiKey, http.StatusOK)
		if err == nil {
			err = json.Unmarshal(body, &received)
		}
		if err == nil && received.Total < l.async.Load() {
			err = fmt.Errorf("%d of %d have arrived", received.Total, l.async.Load())
		}
		return err
	})
	op.t.Logf("figure successful calls: %d short, %d of 55 s, %d async with %d deliveries",
		l.short.Load(), l.long.Load(), l.async.Load(), received.Total)
}
