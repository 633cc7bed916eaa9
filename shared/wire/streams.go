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

// Values of OpResult.Detail that say what became of the key of a PublishMessage.
const (
	// PublishKeyStored means that the message is new, and that a repetition will be recognized.
	PublishKeyStored = "key stored"
	// PublishKeyRepeated means that nothing was stored, and that the result names the first message with this key.
	PublishKeyRepeated = "key repeated"
	// PublishKeyOverQuota means that the message was stored without its key.
	PublishKeyOverQuota = "key over quota"
)

// HasStreamList reports whether the SubscribeStreams of the record's specification is complete and valid.
func (r *FunctionRecord) HasStreamList() bool { return r.GetListsStreams() || r.GetListsBroadcasts() }
