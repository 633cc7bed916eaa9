package streams

import (
	"context"
	"crypto/rand"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/naming"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Node is the part of the Raft node that the Service uses. See rpc.Node for details.
type Node interface {
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	ReadBarrier(ctx context.Context) error
	View(read func(*fsm.Machine))
	CallRejectionReason() string
	AvailableBytes() int64
	KindVersion(kind string) uint8
	SequenceFloor() uint64
}

// Config holds the dependencies and settings of a Service.
type Config struct {
	Node  Node
	Table *functiontable.Table
	Names *naming.Resolver
	// MaxBytes is the capacity of all streams together, and MaxStreams limits their number.
	MaxBytes   uint64
	MaxStreams uint32
	// MaxKeys limits the idempotency keys of all streams, unless it is 0.
	MaxKeys uint64
	// AnonymousPercent is the share of MaxBytes and MaxKeys for external publishers without an API key.
	AnonymousPercent uint32
	// AbsenceTimeout is how long a function may be missing from the table before its subscriptions can end. They then
	// last up to their stream's maximum age, unless their backlog would stop publishers.
	AbsenceTimeout time.Duration
	Log            *slog.Logger
}

// Service manages streams. The caller must arrange for OnApplied, OnFunctionChanged and RunAsLeader to be called.
type Service struct {
	config       Config
	declarations declarations
	wakeLeader   notify.Signal
	// pendingSync is not nil while the leader has yet to apply a change of the declarations.
	pendingSync   atomic.Pointer[pendingSync]
	refusals      atomic.Pointer[[]Refusal]
	lastRejection atomic.Pointer[rejection]
	// longAbsent holds the stored names of the subscribers that have been missing for AbsenceTimeout.
	longAbsent atomic.Pointer[map[string]bool]
}

// New returns a Service.
func New(c Config) *Service { return &Service{config: c, wakeLeader: notify.NewSignal()} }

// Reason classifies an Error.
type Reason uint8

// Values of Reason.
const (
	NotFound    Reason = 1 + iota // no such stream, function or subscription, or the caller may not know of it
	Conflict                      // the state does not allow the request
	Gone                          // the position has left the stream
	Invalid                       // the request is malformed
	TooLarge                      // the message can never be stored
	Full                          // a limit is reached; a retry may succeed
	Unavailable                   // nothing has changed; a retry may succeed
)

// Error is the refusal of a request. The methods of Service also return the errors of Node unchanged.
type Error struct {
	Reason Reason
	Detail string
}

func (e *Error) Error() string { return e.Detail }

// errorOf converts the result of a command. fsm.Stale, whose meaning depends on the command, becomes staleReason.
func errorOf(result fsm.Result, staleReason Reason) error {
	reason := Invalid
	switch result.Code {
	case fsm.OK:
		return nil
	case fsm.NotFound:
		reason = NotFound
	case fsm.Conflict:
		reason = Conflict
	case fsm.Stale:
		reason = staleReason
	case fsm.Full:
		reason = Full
	}
	if isTooLarge(result) {
		reason = TooLarge
	}
	return &Error{Reason: reason, Detail: result.Detail}
}

func isTooLarge(result fsm.Result) bool {
	return result.Detail == stream.DetailTooLarge || result.Detail == stream.DetailTooLargeForShare
}

// propose commits the commands in one log entry.
func (s *Service) propose(ctx context.Context, streamCommands ...*wire.StreamCommand) ([]fsm.Result, error) {
	commands := make([]raftcmd.Command, len(streamCommands))
	for i, c := range streamCommands {
		if c.GetSubscribe() != nil || c.GetReplay() != nil || c.GetSequenceFloor() != 0 {
			c.Seed = make([]byte, len(stream.Generation{}))
			_, _ = rand.Read(c.Seed) // never fails
		}
		var err error
		commands[i], err = stream.EncodeCommand(c, nil)
		if err != nil {
			return nil, err
		}
	}
	results, _, err := s.config.Node.Propose(ctx, commands)
	return results, err
}

// OnApplied wakes the leader's loop if streams have changed. It never blocks.
func (s *Service) OnApplied(_ uint64, changes []fsm.Change) {
	for i := range changes {
		if changes[i].Topic == fsm.TopicKind && changes[i].KindChange.Kind == stream.Kind.Number {
			s.wakeLeader.Send()
			return
		}
	}
}

// OnFunctionChanged takes note of a change in the function table. It never blocks.
func (s *Service) OnFunctionChanged(entry *functiontable.Entry) {
	if s.declarations.update(entry) {
		s.requestSync()
	}
	s.wakeLeader.Send()
}

// OnNameOwnerChanged takes note that a stored name may have passed from workers to a workload. It never blocks.
func (s *Service) OnNameOwnerChanged() { s.wakeLeader.Send() }

// IsOpenToExternalWorkers reports whether a worker that connected without credentials may get a message. As with
// events, every function that names the stream must name it as public.
func (s *Service) IsOpenToExternalWorkers(d stream.Delivery) bool {
	return !d.Private && s.declarations.claimsOn(d.Stream).private == 0
}

// BelongsToOtherNamespace reports whether a call delivers a message that the function must not get because of its
// namespace. A call outlives its subscription as a dead letter, and meanwhile a worker or a workload of another
// namespace can take the function's name.
func (s *Service) BelongsToOtherNamespace(id raftcmd.ID, functionName string) bool {
	entry, found := s.config.Table.Get(functionName)
	if !found || entry.Record.GetDeleted() {
		return false // the attempt can only reach a replica of the previous record
	}
	var audience string
	var isRestricted bool
	s.config.Node.View(func(m *fsm.Machine) {
		audience, isRestricted = fsm.StateOf[*stream.State](m).RequiredAudience(id)
	})
	return isRestricted && !stream.AudienceIncludes(audience, NamespaceOf(entry.Record))
}
