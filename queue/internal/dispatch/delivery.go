package dispatch

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// resultOtherNamespace ends an attempt whose stream message is withheld. It has the status with which an edge
// withholds a message.
var resultOtherNamespace = attemptResult{
	outcome:   wire.TryOutcome_TRY_OUTCOME_ANSWERED,
	status:    403,
	isRefused: true,
	reason:    "not sent: the message belongs to another namespace than the function",
}

// resultPrivatePath ends the attempt for an external publisher's message to an explicitly private path.
var resultPrivatePath = attemptResult{
	outcome:   wire.TryOutcome_TRY_OUTCOME_ANSWERED,
	status:    403,
	isRefused: true,
	reason: "not sent: an external caller published the message, and SlimFaas/PathsStartWithVisibility makes its " +
		"path private",
}

// isForPrivatePath reports whether a call delivers an external publisher's message to an explicitly private path.
// Edges check this too, but those of older releases do not.
func isForPrivatePath(call fsm.Call, spec *function.Specification, payload []byte) bool {
	if call.Origin == nil || spec == nil || len(spec.PathsStartWithVisibility) == 0 {
		return false
	}
	var request wire.StoredRequest
	if proto.Unmarshal(payload, &request) != nil {
		return false // no edge can send it either
	}
	return request.GetPublisher().GetExternal() && spec.IsExplicitlyPrivate(request.GetPath())
}

// isForOtherNamespace reports whether an attempt delivers a stream message that its function must not get.
func (d *Dispatcher) isForOtherNamespace(att *attempt, functionName string, isForWorker bool) bool {
	delivery, isDelivery := stream.DeliveryOf(att.Call)
	if !isDelivery {
		return false
	}
	if !delivery.Private && !isForWorker {
		return false
	}
	return d.config.BelongsToOtherNamespace(att.ID, functionName)
}

// readPayload returns the stored request that an edge sends for an attempt. If the call delivers a stream message,
// the request gets the headers that name the message. spec is nil if the function has left the table.
func (d *Dispatcher) readPayload(
	att *attempt, spec *function.Specification, isForWorker bool,
) (payload []byte, isBroadcast bool, err error) {
	payload, err = d.config.Raft.Payload(att.PayloadSeq())
	delivery, isDelivery := stream.DeliveryOf(att.Call)
	if err != nil || !isDelivery {
		return payload, false, err
	}
	headers := []*wire.Header{
		{Name: wire.HeaderStreamName, Values: []string{stream.ShortName(delivery.Stream)}},
		{Name: wire.HeaderStreamMessageID, Values: []string{delivery.MessageID}},
	}
	if isForWorker && d.config.IsOpenToExternalWorkers(delivery) {
		headers = append(headers, &wire.Header{Name: wire.HeaderEventPublic, Values: []string{"true"}})
	}
	publisher := d.describeSubscription(att.Function, spec, delivery.Stream)
	// Decoding two concatenated protobuf messages merges their fields.
	additions := &wire.StoredRequest{Headers: headers, Publisher: publisher}
	payload, err = proto.MarshalOptions{}.MarshalAppend(payload, additions)
	if err != nil {
		return nil, false, fmt.Errorf("adding the headers of a stream message: %w", err)
	}
	return payload, publisher.GetDeliveryMode() != "", nil
}

// describeSubscription returns what an edge must know of a function's subscription to a stream. spec lacks the stream
// if an operator has made the subscription, if the annotation has a typo, or while an older scaler leads. The stored
// settings apply then.
func (d *Dispatcher) describeSubscription(
	storedName string, spec *function.Specification, name string,
) *wire.Publisher {
	if spec != nil {
		if declared, ok := spec.StreamSubscription(stream.ShortName(name)); ok {
			return &wire.Publisher{SubscribedByAnnotation: true, DeliveryMode: string(declared.DeliveryMode)}
		}
	}
	var stored *wire.StreamSubscribe
	d.config.Raft.View(func(m *fsm.Machine) {
		if s := fsm.StateOf[*stream.State](m).Stream(name); s != nil {
			stored = s.Settings(storedName)
		}
	})
	return &wire.Publisher{SubscribedByAnnotation: stored.GetDeclared(), DeliveryMode: stored.GetDeliveryMode()}
}

// addStreamBacklogs adds to demands the stream messages that are not calls yet. Those that no replica could start
// count as waiting, so that they do not keep the function awake.
func (d *Dispatcher) addStreamBacklogs(demands []*wire.FunctionDemand) {
	if len(demands) == 0 {
		return
	}
	var overflows map[string]stream.Overflow
	d.config.Raft.View(func(m *fsm.Machine) { overflows = fsm.StateOf[*stream.State](m).Overflows() })
	for _, f := range demands {
		overflow := overflows[f.GetFunction()]
		f.Waiting += overflow.Blocked + overflow.BehindKeys
		f.Blocked += overflow.BehindKeys
		if f.GetRateLimit() == "" {
			f.Queued += overflow.Ready
		} else {
			f.Waiting += overflow.Ready
			f.RateLimited += overflow.Ready
		}
	}
}
