package callid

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
