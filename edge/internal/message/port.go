package message

import (
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// edgePortHeaderName stores, among the stored headers, the function's port on which a call was accepted. It is a
// reserved name, so a caller cannot set it.
const edgePortHeaderName = "Slimfaas-Edge-Port"

// WithEdgePort records in stored that it arrived on a function's port, unless port is nil. It returns stored.
func WithEdgePort(stored *wire.StoredRequest, port *replica.Port) *wire.StoredRequest {
	if port != nil {
		i, _ := slices.BinarySearchFunc(stored.GetHeaders(), edgePortHeaderName, func(h *wire.Header, name string) int {
			return strings.Compare(h.GetName(), name)
		})
		field := &wire.Header{Name: edgePortHeaderName, Values: []string{strconv.Itoa(port.Number)}}
		stored.Headers = slices.Insert(stored.Headers, i, field)
	}
	return stored
}

// EdgePortOf returns the HTTP port of f on which stored arrived. It returns nil if there was none, or f has lost it.
func EdgePortOf(stored *wire.StoredRequest, f *replica.Function) *replica.Port {
	if len(f.Ports()) == 0 {
		return nil
	}
	number, _ := strconv.Atoi(headerValue(stored, edgePortHeaderName))
	if port := f.Port(number); port != nil && !port.TCP {
		return port
	}
	return nil
}
