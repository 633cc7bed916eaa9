package callid

import "crypto/sha256"

// streamVersion is the UUID version of the calls that deliver stream messages.
const streamVersion = 8

// IsStreamDelivery reports whether the call delivers a stream message.
func (id ID) IsStreamDelivery() bool { return id[6]>>4 == streamVersion }

// ElementID returns the form in which a function receives the ID.
func (id ID) ElementID() string {
	if id.IsStreamDelivery() {
		return id.StreamElementID()
	}
	return id.String()
}

// ForRecipient returns the ID under which one recipient gets a broadcast. It has the time and the version of id, but
// names no call, and does not reveal id.
func (id ID) ForRecipient(recipient string) ID {
	const randomFrom = 9 // after the time, the version and the variant
	sum := sha256.Sum256(append(id[:], recipient...))
	copy(id[randomFrom:], sum[:])
	return id
}
