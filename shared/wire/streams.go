package wire

// Headers that the queue adds to the stored request when it delivers a stream message. Their letter case is that of
// SlimFaas for .NET.
const (
	// HeaderStreamName is the name of the message's stream.
	HeaderStreamName = "SlimFaas-Stream-Name"
	// HeaderStreamMessageID is the ID of the message.
	HeaderStreamMessageID = "SlimFaas-Stream-Message-Id"
	// HeaderEventPublic is "true" on an event or a stream message that external workers may receive.
	HeaderEventPublic = "Slimfaas-Event-Public"
)
