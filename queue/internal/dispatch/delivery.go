package dispatch

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// readPayload returns the stored request that an edge sends for an attempt. If the call delivers a stream message,
// the request gets the headers that name the message. Since they are part of the request, edges of older releases
// deliver them too.
func (d *Dispatcher) readPayload(att *attempt, isForWorker bool) ([]byte, error) {
	payload, err := d.config.Raft.Payload(att.PayloadSeq())
	delivery, isDelivery := stream.DeliveryOf(att.Call)
	if err != nil || !isDelivery {
		return payload, err
	}
	headers := []*wire.Header{
		{Name: wire.HeaderStreamName, Values: []string{delivery.Stream}},
		{Name: wire.HeaderStreamMessageID, Values: []string{delivery.MessageID}},
	}
	if isForWorker && d.config.IsOpenToExternalWorkers(delivery) {
		headers = append(headers, &wire.Header{Name: wire.HeaderEventPublic, Values: []string{"true"}})
	}
	// Decoding two concatenated protobuf messages merges their repeated fields.
	payload, err = proto.MarshalOptions{}.MarshalAppend(payload, &wire.StoredRequest{Headers: headers})
	if err != nil {
		return nil, fmt.Errorf("adding the headers of a stream message: %w", err)
	}
	return payload, nil
}
