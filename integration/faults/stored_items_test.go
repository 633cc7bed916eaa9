package faults

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// storedItem is the request path of a call, message, value or file. Its last segment determines its body.
type storedItem string

var itemRoutes = []string{"/async-function/work/", "/publish-stream/orders/", "/data/sets/", "/data/files/"}

func (i storedItem) name() string { return path.Base(string(i)) }
func (i storedItem) isData() bool { return strings.HasPrefix(string(i), "/data/") }

func (i storedItem) body() []byte {
	var number, size int
	_, _ = fmt.Sscanf(i.name(), "item-%d-%d", &number, &size) // a damaged name gives another body
	body := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(i.name()))).Read(body)
	return body
}

// itemChecker stores items, and fails the test if a read or a delivery has a wrong byte.
type itemChecker struct {
	t          *testing.T
	c          *cluster.Cluster
	lastNumber atomic.Int64
	isBusy     atomic.Bool // makes the function postpone all deliveries
	delivered  sync.Map    // has the names of items as keys
}

// newItemChecker prepares a stack whose function is the checker.
func newItemChecker(t *testing.T, opts cluster.Options) *itemChecker {
	k := &itemChecker{t: t}
	server := httptest.NewServer(k)
	t.Cleanup(server.Close)
	opts.Functions = harness.NewRecords(t).FunctionsYAML(harness.Function{
		Name:        "work",
		DebugURL:    server.URL,
		Annotations: map[string]string{"SubscribeStream": "orders"},
	})
	k.c = cluster.New(t, opts)
	return k
}

func (k *itemChecker) startStack() {
	k.c.Run()
	harness.StreamClient{T: k.t, Cluster: k.c, Stream: "orders"}.WaitForSubscribers("work")
}

func (k *itemChecker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		return // a health check
	}
	item := storedItem(r.URL.Path)
	body, err := io.ReadAll(r.Body)
	if err == nil {
		k.checkBody(item, body)
	}
	if err != nil || k.isBusy.Load() {
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	k.delivered.Store(item.name(), true)
}

func (k *itemChecker) checkBody(item storedItem, body []byte) {
	if string(body) != string(item.body()) {
		k.t.Errorf("%s has a wrong body of %d bytes", item, len(body))
	}
}

// store writes a new item. If the error is nil, the write was confirmed.
func (k *itemChecker) store(route string, size int) (storedItem, error) {
	item := storedItem(fmt.Sprintf("%sitem-%d-%d", route, k.lastNumber.Add(1), size))
	method := http.MethodPost
	if route == "/data/files/" {
		method = http.MethodPut
	}
	status, body, err := k.c.Do(0, method, string(item), nil, item.body())
	if item.isData() {
		return item, harness.CheckStatus(status, http.StatusOK, body, err)
	}
	return item, harness.CheckStatus(status, http.StatusAccepted, body, err)
}

// missing returns the items that have not been delivered or cannot be read.
func (k *itemChecker) missing(items []storedItem) (missing []storedItem) {
	for i, item := range items {
		if !item.isData() {
			if _, ok := k.delivered.Load(item.name()); !ok {
				missing = append(missing, item)
			}
			continue
		}
		switch status, body, err := k.c.Get(0, string(item)); {
		case err == nil && status == http.StatusOK:
			k.checkBody(item, body)
		case status == http.StatusServiceUnavailable: // each further read would wait for its timeout too
			return append(missing, items[i:]...)
		default:
			missing = append(missing, item)
		}
	}
	return missing
}
