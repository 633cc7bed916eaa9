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
func (e *edgeClient) call(
	method, path, callerAPIKey string, wantStatus int, headerPairs ...string,
) (http.Header, error) {
	header, _, err := e.fetch(method, path, callerAPIKey, wantStatus, headerPairs...)
	return header, err
}

// fetch is like call, and also returns the body.
func (e *edgeClient) fetch(
	method, path, callerAPIKey string, wantStatus int, headerPairs ...string,
) (http.Header, []byte, error) {
	request, err := http.NewRequest(method, e.url+path, http.NoBody)
	if err != nil {
		return nil, nil, err
	}
	if callerAPIKey != "" {
		request.Header.Set("SlimFaas-Api-Key", callerAPIKey)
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
	if err == nil && response.StatusCode != wantStatus {
		err = fmt.Errorf("%s %s: %s, want %d: %s", method, path, response.Status, wantStatus, body)
	}
	return response.Header, body, err
}

// backgroundLoad sends short, long and async calls to the frontend at fixed rates, and fails the test for
// each call that fails.
type backgroundLoad struct {
	edge                                    *edgeClient
	stop                                    func()
	shortCallsOK, longCallsOK, asyncCallsOK atomic.Int64 // successful calls
}

func startLoad(t *testing.T, edge *edgeClient) *backgroundLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var calls sync.WaitGroup
	l := &backgroundLoad{edge: edge, stop: func() { cancel(); calls.Wait() }}
	t.Cleanup(l.stop)
	repeat := func(interval time.Duration, succeeded *atomic.Int64, method, path string, wantStatus int) {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for ctx.Err() == nil {
			calls.Go(func() {
				startedAt := time.Now()
				if _, err := edge.call(method, path, apiKey, wantStatus); err != nil {
					t.Errorf("the call of %s failed after %v: %v", startedAt.Format(time.TimeOnly), time.Since(startedAt), err)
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
		repeat(100*time.Millisecond, &l.shortCallsOK, http.MethodGet, "/function/frontend.shop/", http.StatusOK)
	})
	calls.Go(func() {
		repeat(2*time.Second, &l.longCallsOK, http.MethodGet, "/function/frontend.shop/slow?ms=55000", http.StatusOK)
	})
	calls.Go(func() {
		repeat(200*time.Millisecond, &l.asyncCallsOK, http.MethodPost, "/async-function/frontend.shop/events",
			http.StatusAccepted)
	})
	return l
}

// stopAndCheck waits for the open calls, and checks that the frontend has received as many async calls as
// were accepted.
func (l *backgroundLoad) stopAndCheck(op *operator) {
	op.t.Helper()
	l.stop()
	var received struct{ Total int64 }
	op.waitFor("all async calls are delivered", func() error {
		_, body, err := l.edge.fetch(http.MethodGet, "/function/frontend.shop/events", apiKey, http.StatusOK)
		if err == nil {
			err = json.Unmarshal(body, &received)
		}
		if err == nil && received.Total < l.asyncCallsOK.Load() {
			err = fmt.Errorf("%d of %d have arrived", received.Total, l.asyncCallsOK.Load())
		}
		return err
	})
	op.t.Logf("figure successful calls: %d short, %d of 55 s, %d async with %d deliveries",
		l.shortCallsOK.Load(), l.longCallsOK.Load(), l.asyncCallsOK.Load(), received.Total)
}
