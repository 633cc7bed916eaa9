package httpapi

import (
	"context"
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/hosts"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func describeHost(r hosts.Reservation) statusview.ReservedHost {
	return statusview.ReservedHost{Host: r.Host, Function: r.Function, State: string(r.State())}
}

func (r request) listHosts(ctx context.Context) (any, error) {
	list := []statusview.ReservedHost{}
	err := r.ReadState(ctx, func(m *fsm.Machine) {
		for _, reservation := range hosts.List(m) {
			list = append(list, describeHost(reservation))
		}
	})
	return list, err
}

// releaseHost serves DELETE /hosts/{host}.
func (r request) releaseHost(ctx context.Context) (any, error) {
	host := function.NormalizeHost(r.function)
	var matches []hosts.Reservation // several if the host was changing hands
	if err := r.ReadState(ctx, func(m *fsm.Machine) { matches = hosts.List(m) }); err != nil {
		return nil, err
	}
	matches = slices.DeleteFunc(matches, func(match hosts.Reservation) bool { return match.Host != host })
	if len(matches) == 0 {
		return nil, newRouteError(wire.Code_CODE_NOT_FOUND, fmt.Sprintf(
			"The host %q is not reserved. `slimfaas hosts ls` shows the names and wildcards that are.", host))
	}
	for _, match := range matches {
		if match.State() != hosts.Vanished {
			return nil, newRouteError(wire.Code_CODE_CONFLICT, fmt.Sprintf(
				"A workload named %s still has %s in SlimFaas/Host. Remove it there first.", match.Function, host))
		}
		if err := r.ReleaseHost(ctx, match); err != nil {
			return nil, err
		}
	}
	return describeHost(matches[0]), nil
}
