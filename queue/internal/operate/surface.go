package operate

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/surface"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Surface lists the JSON fields that the commands print with --json, for the compatibility check of package
// surface.
func Surface() []string {
	return slices.Concat(
		surface.JSON("json queue status", clusterStatus{}),
		surface.JSON("json queue members", []*wire.Member{}),
		surface.JSON("json queue inspect", inspectReport{}),
	)
}
