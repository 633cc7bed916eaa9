package counters

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/route"
)

// methods that are told apart; all others count as the last one, because callers may send any.
var methods = [...]string{
	http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodPatch, http.MethodHead, http.MethodOptions, "other",
}

// Requests counts requests by method and route. The zero Requests has none. Safe for concurrent use.
type Requests struct {
	routes [route.Home + 1][len(methods)]atomic.Pointer[Calls]
}

// Count a request that has been answered.
func (q *Requests) Count(family route.Family, method string, class Class, took time.Duration) {
	i := 0
	for i < len(methods)-1 && methods[i] != method {
		i++
	}
	made(&q.routes[family][i]).Count(class, took)
}

// Line is what there was of one method and route.
type Line struct {
	Method   string
	Endpoint string // a template, as route.Family.Endpoint has it
	Calls    *Calls
}

// All gives a line for each method and route that was requested.
func (q *Requests) All(yield func(Line) bool) {
	for family := range q.routes {
		for i := range methods {
			calls := q.routes[family][i].Load()
			if calls != nil && !yield(Line{methods[i], route.Family(family).Endpoint(), calls}) { //nolint:gosec // a Family
				return
			}
		}
	}
}
