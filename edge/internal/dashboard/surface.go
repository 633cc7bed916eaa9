package dashboard

import (
	"github.com/slimfaas/slimfaas/shared/procstatus"
	"github.com/slimfaas/slimfaas/shared/surface"
)

// Surface lists the JSON fields of the dashboard's event stream. Package surface compares this list between
// releases to detect incompatible changes.
func Surface() []string {
	return append(surface.DescribeJSON("json GET /live whole", Snapshot{}),
		surface.DescribeJSON("json GET /live change", procstatus.SnapshotDelta{})...)
}
