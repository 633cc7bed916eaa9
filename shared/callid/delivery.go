package callid

import "encoding/binary"

// streamVersion is the UUID version of the calls that deliver stream messages.
const streamVersion = 8

// ForStreamDelivery returns the ID of a call that delivers a stream message. The ID is a UUIDv8 that consists of the
// time at which the message was published and of 74 bits of unique.
func ForStreamDelivery(publishedUnixMs int64, unique [10]byte) (id ID) {
	binary.BigEndian.PutUint64(id[:8], uint64(publishedUnixMs)<<16)
	copy(id[6:], unique[:])
	id[6], id[8] = id[6]&0x0f|streamVersion<<4, id[8]&0x3f|0x80
	return id
}

// IsStreamDelivery reports whether the call delivers a stream message.
func (id ID) IsStreamDelivery() bool { return id[6]>>4 == streamVersion }

// ElementID returns the form in which a function receives the ID.
func (id ID) ElementID() string {
	if id.IsStreamDelivery() {
		return id.StreamElementID()
	}
	return id.String()
}
