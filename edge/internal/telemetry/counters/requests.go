package counters

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
)

// methods lists the HTTP methods that are counted separately. All others count as "other", because callers
// can send arbitrary methods.
var methods = [...]string{
	http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodPatch, http.MethodHead,
	http.MethodOptions, "other",
}

// Requests counts requests by method and route. The zero value is ready to use, and it is safe for concurrent
// use.
type Requests struct {
	routes [route.Home + 1][len(methods)]atomic.Pointer[Calls]
}

// Count records a completed request.
func (r *Requests) Count(family route.Family, method string, class Class, took time.Duration) {
	i := 0
	for i < len(methods)-1 && methods[i] != method {
		i++
	}
	loadOrCreate(&r.routes[family][i]).Count(class, took)
}

// RouteStats holds the counters for one method and route.
type RouteStats struct {
	Method   string
	Endpoint string // the route's path template
	Calls    *Calls
}

// All yields the counters of each method and route that has had a request.
func (r *Requests) All(yield func(RouteStats) bool) {
	for family := range r.routes {
		for i := range methods {
			calls := r.routes[family][i].Load()
			//nolint:gosec // a Family
			if calls != nil && !yield(RouteStats{methods[i], route.Family(family).Endpoint(), calls}) {
				return
			}
		}
	}
}
