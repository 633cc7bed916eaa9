package dashboard

import "github.com/slimfaas/slimfaas/shared/surface"

// Surface lists the JSON fields of the event stream, for the compatibility check of package surface.
func Surface() []string {
	return append(surface.JSON("json GET /live whole", Snapshot{}), surface.JSON("json GET /live change", delta{})...)
}
