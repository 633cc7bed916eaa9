//go:build compose

package allinone

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

const visitInterval = time.Second / 3

// visit is a request and its response. If it failed, status is 0 and body is the error.
type visit struct {
	url     string
	status  int
	body    string
	version string
}

// visitor sends three requests a second, whether or not the earlier ones have ended.
type visitor struct {
	stopSending, cancelRequests context.CancelFunc
	wg                          sync.WaitGroup

	mu     sync.Mutex
	visits []visit
}

// startVisitor requests the URLs in turn, beginning at once.
func startVisitor(t *testing.T, urls ...string) *visitor {
	requestCtx, cancelRequests := context.WithCancel(t.Context())
	sendCtx, stopSending := context.WithCancel(requestCtx)
	v := &visitor{stopSending: stopSending, cancelRequests: cancelRequests}
	v.wg.Go(func() {
		ticker := time.NewTicker(visitInterval)
		defer ticker.Stop()
		for i := 0; ; i++ {
			v.wg.Go(func() {
				result := visitOnce(requestCtx, urls[i%len(urls)])
				v.mu.Lock()
				defer v.mu.Unlock()
				v.visits = append(v.visits, result)
			})
			select {
			case <-ticker.C:
			case <-sendCtx.Done():
				return
			}
		}
	})
	return v
}

func visitOnce(ctx context.Context, url string) visit {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return visit{url: url, body: err.Error()}
	}
	if request.URL.Host == siteHost {
		request.URL.Host = strings.TrimPrefix(publicURL, "http://") // request.Host keeps the name
	}
	client := &http.Client{Timeout: 2 * waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return visit{url: url, body: err.Error()}
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return visit{url: url, body: err.Error()}
	}
	return visit{
		url:     url,
		status:  response.StatusCode,
		body:    string(body),
		version: response.Header.Get("Version"),
	}
}

// finish waits for the open requests, and returns all visits.
func (v *visitor) finish() []visit {
	v.stopSending()
	v.wg.Wait()
	v.cancelRequests()
	return v.visits
}

// abandon is like finish, but cancels the open requests.
func (v *visitor) abandon() []visit {
	v.cancelRequests()
	return v.finish()
}
