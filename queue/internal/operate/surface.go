package operate

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/surface"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Surface describes the JSON fields that the commands print with --json. A compatibility test compares the
// result with the recorded public API, so that no field is renamed or removed by accident.
func Surface() []string {
	return slices.Concat(
		surface.DescribeJSON("json queue status", clusterStatus{}),
		surface.DescribeJSON("json queue members", []*wire.Member{}),
		surface.DescribeJSON("json queue inspect", inspectReport{}),
	)
}
