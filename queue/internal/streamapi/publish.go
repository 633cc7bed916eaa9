package streamapi

import (
	"context"
	"crypto/sha256"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/queue/internal/streams"
	api "github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// messageIDLength is the length of every message ID.
const messageIDLength = 53

// Batch turns the messages of one Submit request into commands. Its zero value is ready to use. It remembers the last
// stream that it has found, because the messages of a batch usually go to the same one.
type Batch struct {
	isCurrent  bool // a read barrier has passed since the batch arrived
	lastName   string
	lastCaller *wire.StreamCaller
	lastTarget streams.Target
}

// Prepare returns the command that publishes m, or else the result that refuses it. An error comes from the Raft node.
func (b *Batch) Prepare(ctx context.Context, a *API, m *wire.PublishMessage) (raftcmd.Command, *wire.OpResult, error) {
	command, err := b.buildCommand(ctx, a, m)
	if err == nil {
		return command, nil, nil
	}
	if answer := refusalOf(err); answer != nil {
		return nil, &wire.OpResult{Code: wire.Code_CODE_INVALID, Data: &wire.DataResponse{Answer: answer}}, nil
	}
	return nil, nil, err
}

func (b *Batch) buildCommand(ctx context.Context, a *API, m *wire.PublishMessage) (raftcmd.Command, error) {
	if _, _, isValid := api.SplitName(m.GetStream()); !isValid || len(m.GetId()) != len(raftcmd.ID{}) {
		return nil, refuse(api.InvalidName())
	}
	caller := m.GetCaller()
	target, err := b.authorize(ctx, a, m.GetStream(), caller)
	if err != nil {
		return nil, err
	}
	publication := streams.Publication{
		ID:       raftcmd.ID(m.GetId()),
		Stream:   target.Name,
		Payload:  m.GetPayload(),
		BodySize: m.GetBodySize(),
		// The state machine checks this again, in case the stream is deleted and created anew meanwhile.
		Access:        stream.Access{Internal: caller.GetInternal() || caller.GetTrusted(), Namespace: caller.GetNamespace()},
		CreatePrivate: target.Scope.Private || !caller.GetCreatesPublic(),
		// Once a stream without a namespace is deleted, its name means another.
		MustExist:   target.Exists && stream.ShortName(target.Name) == target.Name && a.Table.NamespaceRules().AreApart,
		Audience:    target.Audience,
		IsAnonymous: m.GetAnonymous(),
		Key:         m.GetKey(),
		FormKey:     m.GetFormKey(),
		OrderingKey: m.GetOrderingKey(),
	}
	if target.Scope.Private || !target.Exists {
		publication.Access.Namespace = target.Scope.Namespace
	}
	switch {
	case caller.GetInNamespace():
		publication.Audience = &caller.Namespace
	case target.Audience != nil: // the edge has not hashed this audience
		publication.Key = withAudience(publication.Key, *target.Audience)
		publication.FormKey = withAudience(publication.FormKey, *target.Audience)
	}
	if m.GetParts() > 0 {
		publication.Upload = raftcmd.Body{Parts: m.GetParts(), Size: m.GetBodySize(), Checksum: m.GetBodySum()}
	}
	return a.Streams.PreparePublish(ctx, publication)
}

// withAudience returns a key that also covers the audience, or nil if key is empty.
func withAudience(key []byte, audience string) []byte {
	if len(key) == 0 {
		return nil
	}
	sum := sha256.Sum256(slices.Concat(key, []byte(audience)))
	return sum[:]
}

// authorize returns the named stream, or the one that publishing would create, if the caller may publish to it. It
// refuses only on the basis of the current state.
func (b *Batch) authorize(ctx context.Context, a *API, name string, caller *wire.StreamCaller) (streams.Target, error) {
	if b.lastName == name && proto.Equal(b.lastCaller, caller) {
		return b.lastTarget, nil
	}
	if a.Table.NamespaceRules().AreApart { // a stream that is about to be created may change what the name means
		if err := a.Streams.AwaitSync(ctx); err != nil {
			return streams.Target{}, err
		}
	}
	target := a.resolveForPublisher(name, caller)
	if target.Exists && api.MayPublish(caller, target.Scope) {
		b.lastName, b.lastCaller, b.lastTarget = name, caller, target
		return target, nil
	}
	if !b.isCurrent {
		if err := a.Node.ReadBarrier(ctx); err != nil {
			return target, err
		}
		b.isCurrent = true
		return b.authorize(ctx, a, name, caller)
	}
	switch {
	case len(target.Ambiguous) > 0:
		return target, refuseAmbiguous(name, target.Ambiguous)
	case target.Exists, target.Name == "", !api.MayPublish(caller, target.Scope):
		return target, refuse(api.NotFound())
	case !a.Table.Synced():
		return target, refuse(api.Unavailable("the stream does not exist, and the queue does not know yet whether a " +
			"function subscribes to it. Retry the request, and check that a scaler is running."))
	}
	return target, nil
}

// checkPublish tells the edge whether the caller may publish, before it uploads a large body.
func (r *request) checkPublish(ctx context.Context) (any, error) {
	mayPublish := false
	r.viewState(func(state *stream.State) {
		if s := state.Stream(r.GetStream()); s != nil && r.GetIsStoredName() {
			mayPublish = api.MayPublish(r.GetCaller(), scopeOf(s.Info()))
		}
	})
	switch {
	case mayPublish:
		return nil, nil
	case r.GetIsStoredName():
		return nil, refuse(api.NotFound())
	}
	batch := Batch{isCurrent: true}
	_, err := batch.authorize(ctx, r.API, r.GetStream(), r.GetCaller())
	return nil, err
}

// SetResult completes the result of an operation whose command came from Batch.Prepare.
func SetResult(op *wire.OpResult, result fsm.Result) {
	generation, number, err := streams.PublishResult(result)
	if err != nil {
		op.Detail = ""
		op.Code, op.Data = wire.Code_CODE_INVALID, &wire.DataResponse{Answer: refusalOf(err)}
		return
	}
	op.Id = api.AppendMessageID(make([]byte, 0, messageIDLength), generation, number)
}
