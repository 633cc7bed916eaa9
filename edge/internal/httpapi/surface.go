package httpapi

import (
	"maps"
	"slices"

	"github.com/slimfaas/slimfaas/shared/surface"
)

// JSONTypes maps routes to values of their JSON types. It omits the responses that the edge only relays from the
// scaler or the queue, because those programs list their own types.
type JSONTypes struct{ Requests, Responses map[string]any }

// Surface lists the JSON fields of requests and responses, as part of the API surface. Package surface
// compares this list between releases to detect incompatible changes.
func Surface(subjects ...JSONTypes) (lines []string) {
	requestTypes := map[string]any{}
	responseTypes := map[string]any{}
	for _, subject := range subjects {
		maps.Copy(requestTypes, subject.Requests)
		maps.Copy(responseTypes, subject.Responses)
	}
	for _, route := range slices.Sorted(maps.Keys(responseTypes)) {
		lines = append(lines, surface.DescribeJSON("json "+route, responseTypes[route])...)
	}
	for _, route := range slices.Sorted(maps.Keys(requestTypes)) {
		lines = append(lines, surface.DescribeJSON("body "+route, requestTypes[route])...)
	}
	return lines
}
