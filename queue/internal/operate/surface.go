package operate

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/surface"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Surface returns this package's part of the public API surface: one line for each JSON field that the
// commands print with --json, prefixed with "json" and the command. A compatibility test compares the result
// with the recorded public API, so that no field is renamed or removed by accident.
func Surface() []string {
	return slices.Concat(
		surface.DescribeJSON("json queue status", clusterStatus{}),
		surface.DescribeJSON("json queue members", []*wire.Member{}),
		surface.DescribeJSON("json queue inspect", inspectReport{}),
	)
}
