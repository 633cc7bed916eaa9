package synccall

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/edge/internal/proxy/tcprelay"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/sockowner"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// ErrNoData means that the client of a port with SlimFaas/TcpWakeOnData left or timed out before its first byte.
var ErrNoData = errors.New("the client sent nothing, and SlimFaas/TcpWakeOnData waits for its first byte; turn that " +
	"off if the server speaks first")

// ServeTCP forwards an admitted connection to a TCP port of f, waking the function first if necessary. The connection
// counts like a WebSocket. An error means that it was not forwarded, and explains that to users. The caller of ServeTCP
// closes conn.
func (h *Handler) ServeTCP(
	ctx context.Context, conn *net.TCPConn, f *replica.Function, port *replica.Port, caller quota.Caller,
) error {
	timeout := callTimeout(f.Spec())
	if err := h.UpgradeSlots.Take(caller, 1); err != nil {
		return describeTCPError(err, timeout)
	}
	defer h.UpgradeSlots.Release(caller, 1)
	if port.WakeOnData && !awaitFirstByte(ctx, conn, timeout) {
		return ErrNoData
	}
	defer f.Load().BeginConnection()()
	ends := sockowner.Conn{
		Client: conn.RemoteAddr().(*net.TCPAddr).AddrPort(),
		Server: conn.LocalAddr().(*net.TCPAddr).AddrPort(),
	}
	client := ends.Client.Addr()
	if isFromGroupHolder(ctx, f, client, ends) {
		return describeTCPError(replica.ErrCallerHoldsGroup, timeout)
	}
	f.NoteCall(replica.Call{Kind: function.ActivityConnection, At: time.Now(), Client: client})
	lease, _, err := h.Waker.Acquire(ctx, f, caller, timeout)
	if err != nil {
		return describeTCPError(err, timeout)
	}
	start := time.Now()
	err = h.Forwarder.ServeTCP(ctx, conn, &proxy.Call{
		Start:             start,
		InitialLease:      lease,
		Port:              port,
		Client:            client,
		FailoverTimeout:   timeout,
		StreamIdleTimeout: f.Spec().StreamIdleTimeout,
		TryNextLease: func(wasTried func(*replica.Replica) bool) (*replica.Lease, bool) {
			return f.TryLeaseReplica(loadreport.Sync, wasTried)
		},
		WaitForLease: func(backlogFull bool) (*replica.Lease, bool) {
			return h.waitForLease(ctx, f, caller, loadreport.Sync, start.Add(timeout), backlogFull)
		},
	})
	return describeTCPError(err, timeout)
}

// awaitFirstByte reports whether the client sends something within timeout.
func awaitFirstByte(ctx context.Context, conn *net.TCPConn, timeout time.Duration) bool {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	return conn.SetReadDeadline(time.Now().Add(timeout)) == nil && tcprelay.AwaitData(conn) == nil &&
		conn.SetReadDeadline(time.Time{}) == nil
}

// describeTCPError adds the remedy to the reason why a connection was not forwarded.
func describeTCPError(err error, timeout time.Duration) error {
	var remedy string
	switch {
	case errors.Is(err, quota.ErrFull):
		remedy = "raise EDGE_MAX_UPGRADED, which limits TCP connections and WebSockets"
	case errors.Is(err, quota.ErrCallerLimit):
		remedy = "raise EDGE_CALLER_PERCENT"
	case errors.Is(err, replica.ErrTooManyPending):
		remedy = "raise EDGE_PARKED_PER_FUNCTION or EDGE_PARKED_TOTAL"
	case errors.Is(err, replica.ErrWaitTimeout):
		remedy = "to wait longer than " + userinput.FormatDuration(timeout) +
			", raise DefaultSync.HttpTimeout of SlimFaas/Configuration"
	case errors.Is(err, replica.ErrCallerHoldsGroup):
		remedy = "functions that must run together cannot share a SlimFaas/ExclusiveGroup"
	case errors.Is(err, replica.ErrForbiddenTarget):
		remedy = "check the replica port in SlimFaas/Listen"
	default:
		return err
	}
	return fmt.Errorf("%w; %s", err, remedy)
}
