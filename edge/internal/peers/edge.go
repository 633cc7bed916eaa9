// Package peers is an edge's side of the exchanges on the bus. It asks the other edges for what only they know, such
// as their load and their recent attempts, and responds to their requests.
package peers

import (
	"log/slog"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/edge/internal/access/trustedproxy"
	"github.com/slimfaas/slimfaas/edge/internal/events"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/loadreport"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/edge/internal/telemetry/recent"
	"github.com/slimfaas/slimfaas/shared/api/statusview"
	"github.com/slimfaas/slimfaas/shared/busclient"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Edge is this edge as one of several. It has no state of its own, and is safe for concurrent use.
type Edge struct {
	Name           string
	Bus            *busclient.Bus
	Roster         *events.Roster // lists the other edges
	TableFollower  *functiontable.Follower
	Functions      *replica.Set
	LoadTracker    *loadreport.Tracker
	RecentAttempts *recent.AttemptLog
	EventPublisher *events.Publisher
	Status         StatusSources
	Log            *slog.Logger
}

// StatusSources is what ProcessStatus reads.
type StatusSources struct {
	Access        *wire.AccessSettings       // the fields that follow from the settings alone
	TLSFiles      *tlsconf.Files             // nil if connections to the queue are not encrypted
	PublicCert    *tlsconf.PublicCertificate // nil if the public port has no TLS
	ProxyResolver *trustedproxy.Resolver
	API           *httpapi.API
}

// ProcessStatus returns what this edge reports to `slimfaas doctor`.
func (e *Edge) ProcessStatus() *wire.ProcessStatus {
	status := statusview.New(e.Name, e.Status.TLSFiles, e.Status.PublicCert)
	status.Access = proto.CloneOf(e.Status.Access)
	status.Access.ProxyNames = e.Status.ProxyResolver.Status()
	status.Access.UntrustedProxy = e.Status.API.UntrustedProxy()
	status.Access.ForwardedRefusals = e.Functions.ForwardedRefusals(time.Now())
	status.Access.OtherAddressRefusals = e.Functions.OtherAddressRefusals(time.Now())
	status.Access.PublisherRefusals = e.Functions.PublisherRefusals(time.Now())
	status.Access.KeyFileProblems = slices.Concat(e.Status.API.CallerKeys.Problems(), e.Status.API.OperatorKeys.Problems())
	status.HangingSubscribers = e.EventPublisher.HangingSubscribers()
	status.Wakers = e.Functions.Wakers()
	return status
}

// TableDigest returns the version and checksum of this edge's function table, together with the name and
// address of the leading scaler if one is known.
func (e *Edge) TableDigest() *wire.TableDigest {
	d := e.TableFollower.Table.Digest()
	if leader := e.TableFollower.Leader(); leader != nil {
		d.Leader, d.LeaderApi = leader.GetLeader(), leader.GetLeaderApi()
		d.HelperFailures = leader.GetHelperFailures()
		d.PlatformFailure = leader.GetPlatformFailure()
	}
	return d
}
