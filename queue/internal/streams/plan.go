package streams

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Refusal says why a function whose annotation names a stream gets no messages from it.
type Refusal struct {
	Stream, Function, Reason string
}

// tableFunction is a function of the table, as far as streams are concerned.
type tableFunction struct {
	declaration
	publicName string
	version    *wire.Version
}

// planner computes the commands that make the subscriptions agree with the function table. It is pure. A command
// may depend on the result of an earlier one, so the leader plans again until no command is left.
type planner struct {
	Directory
	functions  map[string]tableFunction // by stored name
	maxStreams uint32
	nowUnixMs  int64
	// isGone reports whether a function that is missing from the table has been so for long enough to lose its
	// subscription to a stream with this maximum age.
	isGone func(storedName string, maxAge time.Duration) bool

	commands []*wire.StreamCommand
	refusals []Refusal
	// nextDeletionUnixMs is when the first unused stream is to be deleted, or 0.
	nextDeletionUnixMs int64
	// awaitsUpgrade means that a broadcast subscription waits for the upgrade of a queue node.
	awaitsUpgrade bool
	// streamCount and subscriptionCount include what the commands add.
	streamCount, subscriptionCount int
}

// request is one function's declaration of one stream.
type request struct {
	tableFunction
	storedName string
	wanted     function.StreamSubscription
}

func (r request) isPrivate() bool { return r.wanted.Visibility != function.Public }

// joining returns the request as it applies to a stream that exists.
func (r request) joining(isStreamPrivate bool) request {
	spec := function.Specification{StreamsWithoutPrefix: r.unprefixed, JoinsStreamsOnly: r.joinsOnly}
	r.wanted.Visibility = spec.VisibilityOnJoining(r.wanted, isStreamPrivate)
	return r
}

func (r request) settings() *wire.StreamSubscribe {
	settings := &wire.StreamSubscribe{
		Namespace:    r.namespace,
		Private:      r.isPrivate(),
		Declared:     true,
		RecordEpoch:  r.version.GetEpoch(),
		RecordSeq:    r.version.GetSeq(),
		DeliveryMode: string(r.wanted.DeliveryMode),
	}
	if !r.joinsOnly {
		settings.MaxAgeMs = (time.Duration(max(1, r.wanted.MaxAgeSeconds)) * time.Second).Milliseconds()
		settings.MaxLength = uint64(max(1, r.wanted.MaxLength))
	}
	return settings
}

func (p *planner) plan() {
	p.streamCount, p.subscriptionCount = p.state.Counts()
	requestsByStream := map[string][]request{}
	for _, storedName := range slices.Sorted(maps.Keys(p.functions)) {
		f := p.functions[storedName]
		for _, wanted := range f.streams {
			for _, name := range p.streamsFor(storedName, f, wanted) {
				r := p.deferIfUnsupported(name, request{f, storedName, wanted})
				requestsByStream[name] = append(requestsByStream[name], r)
			}
		}
	}
	// These commands lead the plan, so that the end of a log entry separates none of their pairs.
	for _, s := range p.state.Streams() {
		if !slices.ContainsFunc(requestsByStream[s.Info().Name], setsRetention) {
			p.planDefaultRetention(s)
		}
	}
	// New subscriptions come first, so that a stream's retention does not drop while one subscriber replaces another.
	for _, name := range slices.Sorted(maps.Keys(requestsByStream)) {
		if s := p.state.Stream(name); s != nil {
			p.planRequests(s, requestsByStream[name])
		} else {
			p.planCreation(name, requestsByStream[name])
		}
	}
	for _, s := range p.state.Streams() {
		p.planEndings(s)
		// A stream that a function names stays, or a refused subscriber would create it with its own visibility.
		if requestsByStream[s.Info().Name] == nil {
			p.planDeletionIfUnused(s)
		}
	}
}

// deferIfUnsupported keeps a broadcast subscription from starting while an older node may become the leader, which
// would deliver each message to one replica. It returns the request that is to be planned.
func (p *planner) deferIfUnsupported(name string, r request) request {
	if r.isComplete && r.wanted.DeliveryMode != function.Single && p.hasNodeBefore(stream.Version6) {
		r.isComplete = false
		p.awaitsUpgrade = true
		if s := p.state.Stream(name); s == nil || s.Settings(r.storedName) == nil {
			p.refuse(name, r, "a queue node runs an older release, which cannot broadcast; finish the upgrade of the queue")
		}
	}
	return r
}

// streamsFor returns the stream that a declaration means, and any namesake to which it has subscribed the function
// before. Such a subscription stays, because it may have a backlog.
func (p *planner) streamsFor(storedName string, f tableFunction, wanted function.StreamSubscription) []string {
	names := []string{p.SubscribedName(storedName, f.environment, wanted)}
	isKept := func(s *stream.Stream) bool { return s != nil && s.Name() != names[0] && s.IsDeclaredBy(storedName) }
	namesakes := []*stream.Stream{p.state.Stream(wanted.Name)}
	if f.environment == p.rules.Own {
		namesakes = p.state.Namesakes(wanted.Name)
	}
	for _, s := range namesakes {
		if isKept(s) {
			names = append(names, s.Name())
		}
	}
	return names
}

func setsRetention(r request) bool { return r.isComplete && !r.joinsOnly }

// retentionSetter is the subscriber through which planDefaultRetention works. No function can have this name.
const retentionSetter = "default-retention/"

// planDefaultRetention gives the default retention to a stream that a publisher has created, unless a subscriber asks
// for one. Only a subscription can set the retention, which outlasts it, so one begins and ends in the same log entry.
func (p *planner) planDefaultRetention(s *stream.Stream) {
	info := s.Info()
	hasInitialRetention := info.MaxAge == stream.InitialMaxAge && info.MaxLength == stream.InitialMaxLength
	isAskedFor := slices.ContainsFunc(s.Subscribers(), func(sub stream.Subscriber) bool {
		return sub.Settings.GetMaxLength() > 0
	})
	if !hasInitialRetention || isAskedFor || p.subscriptionCount >= stream.MaxSubscriptions {
		return
	}
	p.addSubscribeCommand(info.Name, retentionSetter, &wire.StreamSubscribe{
		Namespace: info.Namespace,
		Private:   info.Private,
		MaxAgeMs:  function.DefaultStreamMaxAge.Milliseconds(),
		MaxLength: function.DefaultStreamMaxLength,
	})
	p.commands = append(p.commands, unsubscribeCommand(info.Name, retentionSetter, 0))
}

func unsubscribeCommand(name, storedName string, version uint32) *wire.StreamCommand {
	return &wire.StreamCommand{
		Stream:   name,
		Function: storedName,
		Version:  version,
		Command:  &wire.StreamCommand_Unsubscribe{Unsubscribe: true},
	}
}

// planCreation lets one of the functions create a missing stream. The stream is private if any function asks for
// that. Functions that agree subscribe in the same log entry.
func (p *planner) planCreation(name string, requests []request) {
	isPrivate := slices.ContainsFunc(requests, func(r request) bool { return r.isPrivate() && !r.joinsOnly })
	creator := slices.IndexFunc(requests, func(r request) bool {
		return r.isComplete && !r.joinsOnly && r.isPrivate() == isPrivate
	})
	reason := ""
	switch {
	case creator < 0 && isPrivate:
		reason = "another function subscribes to the stream as private"
	case creator < 0:
		reason = "the stream does not exist, and an external worker cannot create it"
	case p.streamCount >= int(p.maxStreams):
		reason = stream.DetailTooManyStreams
	case p.subscriptionCount >= stream.MaxSubscriptions:
		reason = stream.DetailTooManySubscriptions
	default:
		p.streamCount++
		p.addSubscription(name, requests[creator], true)
	}
	for i, r := range requests {
		r = r.joining(isPrivate)
		switch {
		case !r.isComplete:
		case reason != "":
			p.refuse(name, r, reason)
		case i != creator && r.mayJoinNewStream(isPrivate, requests[creator].namespace):
			p.addSubscription(name, r, false)
		}
	}
}

// mayJoinNewStream reports whether r may subscribe to a stream that a function of the namespace is creating.
func (r request) mayJoinNewStream(isPrivate bool, namespace string) bool {
	if r.isPrivate() != isPrivate {
		return false
	}
	if !isPrivate {
		return true
	}
	return !r.joinsOnly && r.namespace == namespace
}

// planRequests starts or updates the subscriptions that functions declare for an existing stream.
func (p *planner) planRequests(s *stream.Stream, requests []request) {
	name, existing := s.Info().Name, map[string]stream.Subscriber{}
	for _, sub := range s.Subscribers() {
		existing[sub.Function] = sub
	}
	for _, r := range requests {
		if !r.isComplete {
			continue
		}
		r = r.joining(s.Info().Private)
		reason := s.RefusalReason(r.isPrivate(), r.namespace)
		if r.joinsOnly && r.isPrivate() {
			reason = "an external worker gets no private streams"
		}
		if reason != "" {
			p.refuse(name, r, reason)
		}
		sub, exists := existing[r.storedName]
		settings := r.settings()
		if r.joinsOnly {
			// An external worker must not lower the retention that the function had asked for either.
			settings.MaxAgeMs, settings.MaxLength = sub.Settings.GetMaxAgeMs(), sub.Settings.GetMaxLength()
		}
		switch {
		case !exists && reason == "":
			p.addSubscription(name, r, false)
		case !exists || isOlder(r.version, sub.Settings):
		case reason != "" && !sub.Suspended && s.RefusalReason(r.isPrivate(), r.namespace) != "",
			reason == "" && (sub.Suspended || !haveSameEffect(sub.Settings, settings)):
			p.addSubscribeCommand(name, r.storedName, settings)
		}
	}
}

// planEndings ends the subscriptions of functions that are gone, or that no longer declare them.
func (p *planner) planEndings(s *stream.Stream) {
	info := s.Info()
	for _, sub := range s.Subscribers() {
		f, isPresent := p.functions[sub.Function]
		_, isDeclared := f.find(info.Name)
		switch {
		case !isPresent && !p.isGone(sub.Function, info.MaxAge), isPresent && (!f.isComplete || isDeclared):
		case !isPresent:
			p.commands = append(p.commands, unsubscribeCommand(info.Name, sub.Function, stream.Version4))
		case sub.Settings.GetDeclared() && !isOlder(f.version, sub.Settings):
			p.commands = append(p.commands, unsubscribeCommand(info.Name, sub.Function, 0))
		case !sub.Settings.GetDeclared():
			// An operator's subscription stays, but follows the function to another namespace.
			isRefused := s.RefusalReason(info.Private, f.namespace) != ""
			if isRefused != sub.Suspended || (!isRefused && f.namespace != sub.Settings.GetNamespace()) {
				p.addSubscribeCommand(info.Name, sub.Function, &wire.StreamSubscribe{Namespace: f.namespace, Private: info.Private})
			}
		}
	}
}

func (p *planner) planDeletionIfUnused(s *stream.Stream) {
	dueAtMs, isUnused := s.UnusedUntil()
	switch {
	case !isUnused:
	case dueAtMs <= p.nowUnixMs:
		p.commands = append(p.commands, &wire.StreamCommand{
			Stream:  s.Info().Name,
			Command: &wire.StreamCommand_SweepUnixMs{SweepUnixMs: p.nowUnixMs},
		})
	case p.nextDeletionUnixMs == 0 || dueAtMs < p.nextDeletionUnixMs:
		p.nextDeletionUnixMs = dueAtMs
	}
}

func (p *planner) addSubscription(name string, r request, createStream bool) {
	if p.subscriptionCount >= stream.MaxSubscriptions {
		p.refuse(name, r, stream.DetailTooManySubscriptions)
		return
	}
	p.subscriptionCount++
	settings := r.settings()
	settings.Create = createStream
	p.addSubscribeCommand(name, r.storedName, settings)
}

func (p *planner) addSubscribeCommand(name, storedName string, settings *wire.StreamSubscribe) {
	command := &wire.StreamCommand{
		Stream:     name,
		Function:   storedName,
		MaxStreams: p.maxStreams,
		Command:    &wire.StreamCommand_Subscribe{Subscribe: settings},
	}
	if settings.GetCreate() && stream.ShortName(name) != name {
		command.Version = stream.Version5
	}
	p.commands = append(p.commands, command)
}

func (p *planner) refuse(name string, r request, reason string) {
	p.refusals = append(p.refusals, Refusal{Stream: name, Function: r.publicName, Reason: reason})
}

// isOlder reports whether a record's version precedes that of the record from which the settings came. A new leader's
// copy of the function table may lag behind that of the previous leader.
func isOlder(version *wire.Version, settings *wire.StreamSubscribe) bool {
	return cmp.Or(cmp.Compare(version.GetEpoch(), settings.GetRecordEpoch()),
		cmp.Compare(version.GetSeq(), settings.GetRecordSeq())) < 0
}

// haveSameEffect compares settings without the version of their record, which changes with every replica.
func haveSameEffect(a, b *wire.StreamSubscribe) bool {
	return a.GetDeclared() == b.GetDeclared() && a.GetNamespace() == b.GetNamespace() &&
		a.GetMaxAgeMs() == b.GetMaxAgeMs() && a.GetMaxLength() == b.GetMaxLength() &&
		a.GetDeliveryMode() == b.GetDeliveryMode()
}
