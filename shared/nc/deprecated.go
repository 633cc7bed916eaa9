package nc

import "google.golang.org/protobuf/proto"

// ErrNobody means that the subject of a request has no subscriber. It is the former name of ErrNoResponders.
//
// Deprecated: Use ErrNoResponders.
var ErrNobody = ErrNoResponders

// ErrAway means that nothing was published, because there is no connection to the bus (the NATS server). It
// is the former name of ErrDisconnected.
//
// Deprecated: Use ErrDisconnected.
var ErrAway = ErrDisconnected

// Converse publishes m as a request, and passes each reply to handle until stop is called. It is the former
// name of RequestStream.
//
// Deprecated: Use RequestStream.
func (b *Bus) Converse(subject string, m proto.Message, handle func(reply []byte, err error)) (stop func(), err error) {
	return b.RequestStream(subject, m, handle)
}
