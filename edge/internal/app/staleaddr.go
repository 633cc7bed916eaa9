package app

import "github.com/slimfaas/slimfaas/edge/internal/replica/staleaddr"

func (a *App) newAddressGuard() *staleaddr.Guard {
	return staleaddr.New(staleaddr.Options{
		IsTableCurrent: a.isTableCurrent,
		Resolver:       staleaddr.SystemResolver{},
		LocalNetworks:  localNetworks,
		Log:            a.log,
	})
}

// isTableCurrent reports whether the edge hears a leading scaler that can see the platform.
func (a *App) isTableCurrent() bool {
	leader := a.tableFollower.Leader()
	return leader != nil && leader.GetPlatformFailure() == ""
}
