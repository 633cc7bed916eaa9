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
	// The first index is a route.Family, which identifies a route; route.Home is the highest.
	byRouteAndMethod [route.Home + 1][len(methods)]atomic.Pointer[Calls]
}

// Record records a completed request.
func (r *Requests) Record(family route.Family, method string, class StatusClass, duration time.Duration) {
	methodIndex := 0
	for methodIndex < len(methods)-1 && methods[methodIndex] != method {
		methodIndex++
	}
	loadOrCreate(&r.byRouteAndMethod[family][methodIndex]).Record(class, duration)
}

// RouteStats holds the counters for one method and route.
type RouteStats struct {
	Method   string
	Endpoint string // the route's path template
	Calls    *Calls
}

// All yields the counters of each method and route that has had a request.
func (r *Requests) All(yield func(RouteStats) bool) {
	for family := range r.byRouteAndMethod {
		for methodIndex := range methods {
			calls := r.byRouteAndMethod[family][methodIndex].Load()
			if calls != nil && !yield(RouteStats{methods[methodIndex], route.Family(family).PathTemplate(), calls}) {
				return
			}
		}
	}
}
