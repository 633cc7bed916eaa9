package function

import (
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// Default returns the specification of a function without annotations.
func Default() Specification {
	return Specification{
		ReplicasAtStart:                   1,
		TimeoutSecondBeforeSetReplicasMin: 300,
		NumberParallelRequest:             10,
		NumberParallelRequestPerPod:       10,
		Configuration: Configuration{
			DefaultSync:    SyncConfiguration{HttpTimeout: defaultHTTPTimeout},
			DefaultAsync:   defaultRetries(),
			DefaultPublish: defaultRetries(),
		},
		Schedule:   Schedule{TimeZoneID: defaultZone},
		ProbeEarly: true,
	}
}

const (
	defaultHTTPTimeout = 120  // seconds
	defaultZone        = "GB" // the IANA name for Great Britain
)

func defaultRetries() RetryConfiguration {
	return RetryConfiguration{
		HttpTimeout:       defaultHTTPTimeout,
		TimeoutRetries:    []int{2, 4, 8},
		HttpStatusRetries: []int{500, 502, 503, 504},
	}
}

// readConfiguration parses the JSON of SlimFaas/Configuration into spec, which has the defaults.
func readConfiguration(text string, spec *Specification, diag *diagnostics) {
	c := &spec.Configuration
	root, ok := parseJSONAnnotation(AnnotationConfiguration, text, diag)
	if !ok {
		if strings.Contains(text, "RateLimit") { // a syntax error must not lift the limit
			c.DefaultAsync.RateLimit = invalidRateLimit
		}
		return
	}
	if s, ok := root.section("DefaultSync"); ok {
		c.DefaultSync.HttpTimeout = s.whole("HttpTimeout", defaultHTTPTimeout, atLeast(1, "seconds"))
		_, spec.SyncTimeoutIsGiven = s.get("HttpTimeout")
		// The retry fields are accepted but ignored, because sync calls are not retried.
		s.knownFields["TimeoutRetries"] = true
		s.knownFields["HttpStatusRetries"] = true
		s.warnUnknownFields()
	}
	if s, ok := root.section("DefaultAsync"); ok {
		c.DefaultAsync = readRetries(s)
		c.DefaultAsync.NoCallback = !s.boolean("WaitForCallback", true)
		waitForCallback, _ := s.get("WaitForCallback")
		c.DefaultAsync.AlwaysCallback = waitForCallback == true
		c.DefaultAsync.RateLimit = readRateLimit(s)
		s.knownFields["DeadLetterQueue"] = true // ignored: the queue's settings control dead letter retention
		s.warnUnknownFields()
	}
	if s, ok := root.section("DefaultPublish"); ok {
		c.DefaultPublish = readRetries(s)
		s.warnUnknownFields()
	}
	readTransport(root, spec)
	root.warnUnknownFields()
}

// HasExplicitSyncTimeout reports whether the function sets DefaultSync.HttpTimeout. Only then does that timeout apply
// to a gRPC call that a replica has accepted.
func (s Specification) HasExplicitSyncTimeout() bool {
	seconds := s.Configuration.DefaultSync.HttpTimeout
	// A stored specification may lack SyncTimeoutIsGiven.
	return s.SyncTimeoutIsGiven || (seconds > 0 && seconds != defaultHTTPTimeout)
}

// readRetries reads the timeout and retry fields that DefaultAsync and DefaultPublish have in common.
func readRetries(s section) RetryConfiguration {
	c := defaultRetries()
	c.HttpTimeout = s.whole("HttpTimeout", c.HttpTimeout, atLeast(1, "seconds"))
	if custom := s.wholes("TimeoutRetries", nil, atLeast(0, "seconds")); custom != nil {
		c.TimeoutRetries = custom
		c.OwnTimeouts = true
	}
	if custom := s.wholes("HttpStatusRetries", nil, bounds{100, 999, ""}); custom != nil {
		c.HttpStatusRetries = custom
		c.OwnStatuses = true
	}
	c.HttpStatusSuccess = s.wholes("HttpStatusSuccess", nil, bounds{100, 999, ""})
	return c
}

// Bounds of Scale.ScrapeIntervalMilliseconds.
const (
	minScrapeIntervalMs = 1_000
	maxScrapeIntervalMs = 300_000
)

// readScale parses the JSON of SlimFaas/Scale, and returns nil if it is null or not an object. followsDemand is
// false for HttpDemand: Disabled.
func readScale(text string, diag *diagnostics) (_ *Scale, followsDemand bool) {
	root, ok := parseJSONAnnotation(AnnotationScale, text, diag)
	if !ok {
		return nil, true
	}
	diag.tolerateProblemsOf("Auto applies", func() {
		followsDemand = root.word("HttpDemand", "Auto", "Static", "Disabled") != "Disabled"
	})
	scale := Scale{
		ReplicaMax: root.optionalWhole("ReplicaMax", atLeast(0, "")),
		ScrapeIntervalMilliseconds: root.optionalWhole("ScrapeIntervalMilliseconds", bounds{
			minScrapeIntervalMs, maxScrapeIntervalMs, "milliseconds",
		}),
		ScaleFromZero: root.boolean("ScaleFromZero", false),
		Sources:       readSources(root),
		Triggers:      []Trigger{},
	}
	for _, s := range root.sections("Triggers") {
		trigger := Trigger{
			MetricType: s.word("MetricType", "AverageValue", "Value"),
			MetricName: s.text("MetricName", ""),
			Query:      s.text("Query", ""),
			Threshold:  s.decimal("Threshold"),
			Source:     s.text("Source", ""),
		}
		if trigger.Query == "" || trigger.Threshold <= 0 {
			diag.addWarning("%s has no effect: it needs a Query and a Threshold above 0", s.path)
		}
		if trigger.Source != "" && !slices.ContainsFunc(scale.Sources, func(source Source) bool {
			return source.Name == trigger.Source
		}) {
			s.reportInvalid("Source", trigger.Source, "the Name of one of Sources")
		}
		s.warnUnknownFields()
		scale.Triggers = append(scale.Triggers, trigger)
	}
	scale.Target = readTarget(root)
	scale.Suggest = root.word("Mode", "Act", "Suggest") == "Suggest"
	defaultUp := ScaleDirection{
		Policies: []Policy{{Type: "Percent", Value: 100, PeriodSeconds: 15}, {Type: "Pods", Value: 4, PeriodSeconds: 15}},
	}
	defaultDown := ScaleDirection{
		StabilizationWindowSeconds: 300,
		Policies:                   []Policy{{Type: "Percent", Value: 100, PeriodSeconds: 15}},
	}
	fallbackWindowSeconds := 0 // used instead of the default if ScaleDown is given without a window
	if scale.Target != nil && len(scale.Triggers) == 0 {
		defaultUp = ScaleDirection{}
		defaultDown = ScaleDirection{StabilizationWindowSeconds: defaultTargetWindowSeconds}
		fallbackWindowSeconds = defaultTargetWindowSeconds
	}
	behavior, _ := root.section("Behavior")
	scale.Behavior.ScaleUp = readDirection(behavior, "ScaleUp", defaultUp, 0)
	scale.Behavior.ScaleDown = readDirection(behavior, "ScaleDown", defaultDown, fallbackWindowSeconds)
	behavior.warnUnknownFields()
	root.warnUnknownFields()
	return &scale, followsDemand
}

// defaultTargetWindowSeconds is the default scale-down stabilization window of a function that scales by a
// Target (a desired load per replica) instead of by metric triggers.
const defaultTargetWindowSeconds = 60

// readTarget reads the desired load per replica, and returns nil if none is set. section.positive reads a
// number above zero; its second argument is the unit.
func readTarget(scale section) *Target {
	s, ok := scale.section("Target")
	if !ok {
		return nil
	}
	target := Target{
		Concurrency:       s.positive("Concurrency", ""),
		RequestsPerSecond: s.positive("RequestsPerSecond", ""),
		QueueSeconds:      s.positive("QueueSeconds", "seconds"),
	}
	s.warnUnknownFields()
	if target == (Target{}) {
		scale.diag.addWarning("%s has no effect: it needs Concurrency, RequestsPerSecond or QueueSeconds", s.path)
		return nil
	}
	return &target
}

// maxSourceNameLength is the longest name of a source, in characters.
const maxSourceNameLength = 128

// readSources reads the external metrics endpoints that triggers can query. Invalid ones are reported and
// skipped.
func readSources(scale section) []Source {
	var sources []Source
	for _, s := range scale.sections("Sources") {
		source := Source{Name: s.text("Name", ""), URL: s.text("Url", "")}
		s.warnUnknownFields()
		isDuplicate := slices.ContainsFunc(sources, func(other Source) bool { return other.Name == source.Name })
		if source.Name == "" || utf8.RuneCountInString(source.Name) > maxSourceNameLength || isDuplicate {
			s.reportInvalid("Name", source.Name, "a unique name of at most %d characters", maxSourceNameLength)
			continue
		}
		if u, err := url.Parse(source.URL); err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" ||
			u.User != nil || u.Fragment != "" {
			// The URL is not quoted, because it may contain a password.
			s.reportInvalid("Url", "…", "an http or https URL without credentials or a fragment")
			continue
		}
		sources = append(sources, source)
	}
	return sources
}

// readDirection reads ScaleUp or ScaleDown, or returns defaults if it is absent. fallbackWindowSeconds is the
// stabilization window to use if the object is present but does not set one.
func readDirection(behavior section, name string, defaults ScaleDirection, fallbackWindowSeconds int) ScaleDirection {
	s, ok := behavior.section(name)
	if !ok {
		return defaults
	}
	direction := ScaleDirection{
		StabilizationWindowSeconds: s.whole("StabilizationWindowSeconds", fallbackWindowSeconds, atLeast(0, "seconds")),
	}
	if given, ok := s.get("SelectPolicy"); ok && given != nil {
		direction.SelectPolicy = s.word("SelectPolicy", "Max", "Min", "Disabled")
	}
	_, hasWindow := s.get("StabilizationWindowSeconds")
	if !hasWindow && fallbackWindowSeconds != defaults.StabilizationWindowSeconds && direction.SelectPolicy != "Disabled" {
		s.diag.addAdvice("%s has no StabilizationWindowSeconds, so its window is %d instead of the default of %d; set it",
			s.path, fallbackWindowSeconds, defaults.StabilizationWindowSeconds)
	}
	direction.Tolerance = s.decimal("Tolerance")
	if direction.Tolerance < 0 {
		s.reportInvalid("Tolerance", direction.Tolerance, "a number, at least 0")
		direction.Tolerance = 0
	}
	for _, p := range s.sections("Policies") {
		direction.Policies = append(direction.Policies, Policy{
			Type:          p.word("Type", "Percent", "Pods"),
			Value:         p.whole("Value", 100, atLeast(0, "")),
			PeriodSeconds: p.whole("PeriodSeconds", 15, bounds{1, math.MaxInt32, "seconds"}),
		})
		p.warnUnknownFields()
	}
	if len(direction.Policies) == 0 {
		direction.Policies = defaults.Policies
	}
	s.warnUnknownFields()
	return direction
}

// Subscription returns the first subscription to the named event. Names are case-sensitive.
func (s Specification) Subscription(name string) (Subscription, bool) {
	for _, subscription := range s.SubscribeEvents {
		if subscription.Name == name {
			return subscription, true
		}
	}
	return Subscription{}, false
}

// HasPrefixFor reports whether the function subscribes to an event or stream of this name, and states who may publish.
func (s Specification) HasPrefixFor(name string) bool {
	_, isEvent := s.Subscription(name)
	_, isStream := s.StreamSubscription(name)
	return (isEvent || isStream) && !slices.Contains(s.EventsWithoutPrefix, name) &&
		!slices.Contains(s.StreamsWithoutPrefix, name)
}

// MaxTries returns the maximum number of attempts of an async call.
func (s Specification) MaxTries() int { return s.Configuration.DefaultAsync.MaxTries() }

// MaxTries returns the maximum number of attempts of one call or event delivery.
func (c RetryConfiguration) MaxTries() int { return 1 + len(c.TimeoutRetries) }

// webhookRetries are the seconds before the further retries of a webhook.
var webhookRetries = []int{60, 10 * 60, 60 * 60, 6 * 60 * 60, 24 * 60 * 60}

// WebhookRetries returns the delays in seconds that follow TimeoutRetries for a call from SlimFaas/AsyncPaths. Its
// sender would have retried for days, had SlimFaas not acknowledged it. The caller must not modify the result.
func (c RetryConfiguration) WebhookRetries() []int {
	if c.hasCustomDelays() {
		return nil
	}
	return webhookRetries
}

func (c RetryConfiguration) hasCustomDelays() bool {
	return c.OwnTimeouts || !slices.Equal(c.TimeoutRetries, defaultRetries().TimeoutRetries)
}

// Timeout returns the time limit of one attempt.
func (c RetryConfiguration) Timeout() time.Duration {
	return time.Duration(c.HttpTimeout) * time.Second
}

// RetryDelay returns the delay before the next retry after the given number of attempts, or false if no retry is
// left.
func (c RetryConfiguration) RetryDelay(attempts int) (time.Duration, bool) {
	if attempts < 1 || attempts > len(c.TimeoutRetries) {
		return 0, false
	}
	return time.Duration(c.TimeoutRetries[attempts-1]) * time.Second, true
}

// RetriesStatus reports whether a response with this status is retried.
func (c RetryConfiguration) RetriesStatus(status int) bool {
	return slices.Contains(c.HttpStatusRetries, status)
}

const statusServiceUnavailable = 503

// HasCustomRetries reports whether the user explicitly configured retries for this status. Without such a
// configuration, a status like 503 is taken to mean that the function is busy rather than that the attempt
// failed.
//
// Retries count as configured if the user set HttpStatusRetries and it lists the status or, for 503 only, if
// the user set TimeoutRetries. The flags OwnStatuses and OwnTimeouts record that the user set those two
// lists. Specifications written by older releases lack the flags, so a list that differs from the default
// also counts as set.
func (c RetryConfiguration) HasCustomRetries(status int) bool {
	hasCustomStatuses := c.OwnStatuses || !slices.Equal(c.HttpStatusRetries, defaultRetries().HttpStatusRetries)
	return (c.hasCustomDelays() && status == statusServiceUnavailable) || (hasCustomStatuses && c.RetriesStatus(status))
}

// IsSuccess reports whether a response with this status means that the work was done. 304 means that there
// was nothing to do, unless HttpStatusRetries lists it.
func (c RetryConfiguration) IsSuccess(status int) bool {
	const notModified = 304
	return (status >= 200 && status < 300) || (status == notModified && !c.RetriesStatus(status)) ||
		slices.Contains(c.HttpStatusSuccess, status)
}

// ExplainUnsuccessfulStatus explains why a status below 400 does not count as success, and how to change
// that. section is the relevant field of SlimFaas/Configuration, and location is the redirect target, if any.
func ExplainUnsuccessfulStatus(section string, status int, location string) string {
	if location != "" {
		location = ", redirected to " + location
	}
	return fmt.Sprintf(
		"status %d%s: only 2xx and the statuses in %s.HttpStatusSuccess of SlimFaas/Configuration count as success",
		status, location, section,
	)
}

// Timeout returns the time limit for the response header, and for a cold start.
func (c SyncConfiguration) Timeout() time.Duration {
	return time.Duration(c.HttpTimeout) * time.Second
}

// String returns the value as it is written in annotations.
func (v Visibility) String() string {
	if v == Public {
		return "Public"
	}
	return "Private"
}

// String returns the value as it is written in annotations.
func (t Trust) String() string {
	if t == Trusted {
		return "Trusted"
	}
	return "Untrusted"
}

// Encode returns the JSON form of s that is stored in the function table.
func Encode(s Specification) []byte {
	b, err := json.Marshal(s)
	if err != nil {
		panic("encoding a specification: " + err.Error()) // only for NaN, which Parse and Decode reject
	}
	return b
}

// Decode parses the output of Encode, also that of another release. Unknown fields are ignored, and missing
// ones get their default.
func Decode(encoded []byte) (Specification, error) {
	var s Specification
	err := DecodeInto(&s, encoded)
	return s, err
}

// DecodeInto is like Decode, but allocates no second specification for a caller that keeps a pointer.
func DecodeInto(s *Specification, encoded []byte) error {
	*s = Default()
	if err := json.Unmarshal(encoded, s); err != nil {
		*s = Default()
		return fmt.Errorf("decoding a specification: %w", err)
	}
	s.Schedule = s.Schedule.withLocation()
	return nil
}
