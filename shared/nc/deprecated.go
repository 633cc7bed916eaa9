package nc

import "google.golang.org/protobuf/proto"

// ErrNobody is the former name of ErrNoResponders.
//
// Deprecated: Use ErrNoResponders.
var ErrNobody = ErrNoResponders

// ErrAway is the former name of ErrDisconnected.
//
// Deprecated: Use ErrDisconnected.
var ErrAway = ErrDisconnected

// Converse is the former name of RequestStream.
//
// Deprecated: Use RequestStream.
func (b *Bus) Converse(subject string, m proto.Message, handle func(reply []byte, err error)) (stop func(), err error) {
	return b.RequestStream(subject, m, handle)
}
