package function

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Annotations that subscribe a function to streams, which are durable events.
const (
	AnnotationSubscribeStream = "SlimFaas/SubscribeStream"
	AnnotationStreamMaxAge    = "SlimFaas/StreamMaxAge"
	AnnotationStreamMaxLength = "SlimFaas/StreamMaxLength"
)

// The retention of a stream whose subscribers ask for no other. The length is out of reach, so that the queue's
// capacity in bytes decides: that refuses publishers, whereas the length drops unprocessed messages.
const (
	DefaultStreamMaxAge    = 7 * 24 * time.Hour
	DefaultStreamMaxLength = math.MaxInt32
)

const maxStreamNameLength = 256

// StreamNameRule describes the names that ValidStreamName accepts, for error messages.
const StreamNameRule = "1 to 256 letters, digits, '-', '_' and '.', but not '.' or '..'"

// DeliveryMode says which replicas of a subscriber get a message.
type DeliveryMode string

// Values of DeliveryMode.
const (
	Single       DeliveryMode = ""             // one ready replica
	BroadcastAny DeliveryMode = "BroadcastAny" // every ready replica, of which one must succeed
	BroadcastAll DeliveryMode = "BroadcastAll" // every ready replica, of which all must succeed
)

// String returns the mode as users write it.
func (m DeliveryMode) String() string { return cmp.Or(string(m), "Single") }

// parseDeliveryMode parses the name of a mode, in any letter case.
func parseDeliveryMode(text string) (DeliveryMode, bool) {
	for _, mode := range [...]DeliveryMode{Single, BroadcastAny, BroadcastAll} {
		if strings.EqualFold(strings.TrimSpace(text), mode.String()) {
			return mode, true
		}
	}
	return Single, false
}

// StreamSubscription subscribes a function to a stream, and holds the policy that the function asks for.
type StreamSubscription struct {
	Name string `json:"Name"`
	// Visibility restricts who may publish to the stream.
	Visibility Visibility `json:"Visibility"`
	// MaxAgeSeconds and MaxLength limit how long messages are retained, and how many. Both are positive.
	MaxAgeSeconds int `json:"MaxAgeSeconds"`
	MaxLength     int `json:"MaxLength"`

	DeliveryMode DeliveryMode `json:"DeliveryMode,omitempty"`
}

// ValidStreamName reports whether name follows StreamNameRule.
func ValidStreamName(name string) bool {
	if name == "" || len(name) > maxStreamNameLength || name == "." || name == ".." {
		return false
	}
	for i := range len(name) {
		c := name[i]
		if !((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' || c == '_' || c == '.') {
			return false
		}
	}
	return true
}

// StreamSubscription returns the subscription to the named stream. Names are case-sensitive.
func (s *Specification) StreamSubscription(name string) (StreamSubscription, bool) {
	for _, subscription := range s.SubscribeStreams {
		if subscription.Name == name {
			return subscription, true
		}
	}
	return StreamSubscription{}, false
}

// HasBroadcasts reports whether the function wants a stream's messages on every replica.
func (s *Specification) HasBroadcasts() bool {
	return slices.ContainsFunc(s.SubscribeStreams, func(sub StreamSubscription) bool { return sub.DeliveryMode != Single })
}

// SubscribesEveryReplica reports whether the function has events or broadcasts, which each of its replicas must get.
func (s *Specification) SubscribesEveryReplica() bool {
	return len(s.SubscribeEvents) > 0 || s.HasBroadcasts()
}

// VisibilityOnJoining returns the visibility that one of SubscribeStreams asks of a stream that exists. A name without
// a prefix accepts a private stream, except for an external worker.
func (s *Specification) VisibilityOnJoining(wanted StreamSubscription, isStreamPrivate bool) Visibility {
	if isStreamPrivate && !s.JoinsStreamsOnly && slices.Contains(s.StreamsWithoutPrefix, wanted.Name) {
		return Private
	}
	return wanted.Visibility
}

// readStreams reads the stream annotations into spec, whose DefaultVisibility and TCPOnly must be set.
//
// An invalid value sets StreamsUnknown, which leaves the subscriptions as they are. It fails validation, but does not
// stop the function, because deployed functions may have such a value.
func (a annotationSet) readStreams(spec *Specification) {
	var found diagnostics
	annotationSet{a.values, &found}.readStreamValues(spec)
	a.diag.tolerate("stream subscriptions are not updated", found.allProblems()...)
	for _, warning := range found.warnings {
		a.diag.addWarning("%s", warning)
	}
	spec.StreamsUnknown = len(found.problems) > 0 || a.hasMisspelledStreamKey()
}

func (a annotationSet) readStreamValues(spec *Specification) {
	const key = AnnotationSubscribeStream
	maxAge := cmp.Or(a.readDuration(AnnotationStreamMaxAge), DefaultStreamMaxAge)
	maxLength := a.whole(AnnotationStreamMaxLength, DefaultStreamMaxLength, atLeast(1, ""))
	items := a.stringList(key)
	a.warnPublicAfterPrivate(key, items, spec.DefaultVisibility)
	for _, item := range items {
		name, visibility, ok := cutVisibilityPrefix(item)
		if !ok {
			name = item
			visibility = spec.DefaultVisibility
		}
		mode, isModeValid := Single, true
		if before, after, hasMode := strings.Cut(name, ":"); hasMode {
			name = strings.TrimSpace(before)
			mode, isModeValid = parseDeliveryMode(after)
		}
		earlier, isRepeated := spec.StreamSubscription(name)
		switch {
		case !ValidStreamName(name):
			a.diag.addProblem(key, item, "stream names of %s, each optionally after Public: or Private:", StreamNameRule)
		case !isModeValid:
			a.diag.addProblem(key, item, "the mode Single, BroadcastAny or BroadcastAll after the stream's name, "+
				"and only Public: or Private: before it")
		case isRepeated && earlier.Visibility != visibility:
			a.diag.addProblem(key, item, "one visibility for the stream %s, which is listed twice", name)
			spec.SubscribeStreams[slices.Index(spec.SubscribeStreams, earlier)].Visibility = Private
		case isRepeated && earlier.DeliveryMode != mode:
			a.diag.addProblem(key, item, "one mode for the stream %s, which is listed twice", name)
		case !isRepeated:
			spec.SubscribeStreams = append(spec.SubscribeStreams, StreamSubscription{
				Name:          name,
				Visibility:    visibility,
				MaxAgeSeconds: int(maxAge / time.Second),
				MaxLength:     maxLength,
				DeliveryMode:  mode,
			})
			if !ok {
				spec.StreamsWithoutPrefix = append(spec.StreamsWithoutPrefix, name)
			}
		}
	}
	if spec.TCPOnly && len(items) > 0 {
		spec.SubscribeStreams = nil
		spec.StreamsWithoutPrefix = nil
		a.diag.addWarning("%s is ignored: messages are HTTP requests, and %s has only TCP ports; add an HTTP port to it",
			key, AnnotationListen)
	}
	for _, retentionKey := range []string{AnnotationStreamMaxAge, AnnotationStreamMaxLength} {
		if _, isSet := a.text(retentionKey); isSet && len(items) == 0 {
			a.diag.addWarning("%s has no effect: it applies to the streams in %s, which is not set", retentionKey, key)
		}
	}
}

// hasMisspelledStreamKey reports whether an unknown annotation resembles one of the stream annotations.
func (a annotationSet) hasMisspelledStreamKey() bool {
	for key := range a.values {
		isOurs := strings.HasPrefix(strings.ToLower(key), "slim")
		if !isOurs || slices.Contains(functionKeys, key) || slices.Contains(keysReadElsewhere, key) {
			continue
		}
		switch userinput.ClosestMatch(key, functionKeys) {
		case AnnotationSubscribeStream, AnnotationStreamMaxAge, AnnotationStreamMaxLength:
			return true
		}
	}
	return false
}
