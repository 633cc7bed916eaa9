package dashboard

import "github.com/slimfaas/slimfaas/shared/surface"

// Surface lists the members of the messages for package surface.
func Surface() []string {
	return append(surface.JSON("json GET /live whole", Snapshot{}), surface.JSON("json GET /live change", change{})...)
}
