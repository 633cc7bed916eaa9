package function

import (
	"encoding/json"
	"fmt"
	"math"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"
)

// Default is the specification of a function without annotations.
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
	defaultHTTPTimeout = 120 // seconds
	defaultZone        = "GB"
)

func defaultRetries() RetryConfiguration {
	return RetryConfiguration{HttpTimeout: defaultHTTPTimeout, TimeoutRetries: []int{2, 4, 8}, HttpStatusRetries: []int{500, 502, 503, 504}}
}

func readConfiguration(text string, r *report) Configuration {
	c := Default().Configuration
	root, ok := document(AnnotationConfiguration, text, r)
	if !ok {
		return c
	}
	if s, ok := root.section("DefaultSync"); ok {
		c.DefaultSync.HttpTimeout = s.whole("HttpTimeout", defaultHTTPTimeout, atLeast(1, "seconds"))
		s.asked["TimeoutRetries"], s.asked["HttpStatusRetries"] = true, true // accepted and ignored: sync calls are not retried
		s.done()
	}
	if s, ok := root.section("DefaultAsync"); ok {
		c.DefaultAsync = readRetries(s)
		c.DefaultAsync.NoCallback = !s.boolean("WaitForCallback", true)
		s.asked["DeadLetterQueue"] = true // accepted and ignored: dead calls are always kept, and the queue's settings say how long
		s.done()
	}
	if s, ok := root.section("DefaultPublish"); ok {
		c.DefaultPublish = readRetries(s)
		s.done()
	}
	root.done()
	return c
}

func readRetries(s section) RetryConfiguration {
	c := defaultRetries()
	c.HttpTimeout = s.whole("HttpTimeout", c.HttpTimeout, atLeast(1, "seconds"))
	if own := s.wholes("TimeoutRetries", nil, atLeast(0, "seconds")); own != nil {
		c.TimeoutRetries, c.OwnTimeouts = own, true
	}
	if own := s.wholes("HttpStatusRetries", nil, bounds{100, 999, ""}); own != nil {
		c.HttpStatusRetries, c.OwnStatuses = own, true
	}
	c.HttpStatusSuccess = s.wholes("HttpStatusSuccess", nil, bounds{100, 999, ""})
	return c
}

// Bounds of Scale.ScrapeIntervalMilliseconds.
const (
	minScrapeInterval = 1_000
	maxScrapeInterval = 300_000
)

func readScale(text string, r *report) *Scale {
	root, ok := document(AnnotationScale, text, r)
	if !ok {
		return nil
	}
	scale := Scale{
		ReplicaMax:                 root.optionalWhole("ReplicaMax", atLeast(0, "")),
		ScrapeIntervalMilliseconds: root.optionalWhole("ScrapeIntervalMilliseconds", bounds{minScrapeInterval, maxScrapeInterval, "milliseconds"}),
		ScaleFromZero:              root.boolean("ScaleFromZero", false),
		Sources:                    readSources(root),
		Triggers:                   []Trigger{},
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
			r.warn("%s is without effect: it needs a Query and a Threshold above 0", s.at)
		}
		if trigger.Source != "" && !slices.ContainsFunc(scale.Sources, func(source Source) bool { return source.Name == trigger.Source }) {
			s.wrong("Source", trigger.Source, "the Name of one of Sources")
		}
		s.done()
		scale.Triggers = append(scale.Triggers, trigger)
	}
	scale.Target = readTarget(root)
	scale.Suggest = root.word("Mode", "Act", "Suggest") == "Suggest"
	up := ScaleDirection{Policies: []Policy{{Type: "Percent", Value: 100, PeriodSeconds: 15}, {Type: "Pods", Value: 4, PeriodSeconds: 15}}}
	down := ScaleDirection{StabilizationWindowSeconds: 300, Policies: []Policy{{Type: "Percent", Value: 100, PeriodSeconds: 15}}}
	missing := 0 // the window of a direction that is written without one, whatever the default says
	if scale.Target != nil && len(scale.Triggers) == 0 {
		up, down = ScaleDirection{}, ScaleDirection{StabilizationWindowSeconds: targetWindow}
		missing = targetWindow
	}
	behavior, _ := root.section("Behavior")
	scale.Behavior.ScaleUp = readDirection(behavior, "ScaleUp", up, 0)
	scale.Behavior.ScaleDown = readDirection(behavior, "ScaleDown", down, missing)
	behavior.done()
	root.done()
	return &scale
}

// targetWindow is for how many seconds a function with a Target keeps the replicas that it needed.
const targetWindow = 60

func readTarget(scale section) *Target {
	s, ok := scale.section("Target")
	if !ok {
		return nil
	}
	target := Target{Concurrency: s.positive("Concurrency"), RequestsPerSecond: s.positive("RequestsPerSecond"), QueueSeconds: s.positiveSeconds("QueueSeconds")}
	s.done()
	if target == (Target{}) {
		scale.report.warn("%s is without effect: it needs Concurrency, RequestsPerSecond or QueueSeconds", s.at)
		return nil
	}
	return &target
}

// maxSourceName is the longest name of a source, in characters.
const maxSourceName = 128

func readSources(scale section) []Source {
	var sources []Source
	for _, s := range scale.sections("Sources") {
		source := Source{Name: s.text("Name", ""), URL: s.text("Url", "")}
		s.done()
		taken := slices.ContainsFunc(sources, func(other Source) bool { return other.Name == source.Name })
		if source.Name == "" || utf8.RuneCountInString(source.Name) > maxSourceName || taken {
			s.wrong("Name", source.Name, "a name of its own, of at most %d characters", maxSourceName)
			continue
		}
		if u, err := url.Parse(source.URL); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.Fragment != "" {
			s.wrong("Url", "…", "an http or https address without credentials and fragment") // its text may hold a password
			continue
		}
		sources = append(sources, source)
	}
	return sources
}

// readDirection: window is that of a section which is present and has none.
func readDirection(behavior section, name string, def ScaleDirection, window int) ScaleDirection {
	s, ok := behavior.section(name)
	if !ok {
		return def
	}
	direction := ScaleDirection{StabilizationWindowSeconds: s.whole("StabilizationWindowSeconds", window, atLeast(0, "seconds"))}
	if given, ok := s.get("SelectPolicy"); ok && given != nil {
		direction.SelectPolicy = s.word("SelectPolicy", "Max", "Min", "Disabled")
	}
	direction.Tolerance = s.decimal("Tolerance")
	if direction.Tolerance < 0 {
		s.wrong("Tolerance", direction.Tolerance, "a number, at least 0")
		direction.Tolerance = 0
	}
	for _, p := range s.sections("Policies") {
		direction.Policies = append(direction.Policies, Policy{
			Type:          p.word("Type", "Percent", "Pods"),
			Value:         p.whole("Value", 100, atLeast(0, "")),
			PeriodSeconds: p.whole("PeriodSeconds", 15, bounds{1, math.MaxInt32, "seconds"}),
		})
		p.done()
	}
	if len(direction.Policies) == 0 {
		direction.Policies = def.Policies
	}
	s.done()
	return direction
}

// Subscription is the one that decides for the event called name, whose case counts: the first.
func (s Specification) Subscription(name string) (Subscription, bool) {
	for _, subscription := range s.SubscribeEvents {
		if subscription.Name == name {
			return subscription, true
		}
	}
	return Subscription{}, false
}

// MaxTries is how often an async call is tried at most.
func (s Specification) MaxTries() int { return s.Configuration.DefaultAsync.MaxTries() }

// MaxTries is how often one call or delivery is tried at most.
func (c RetryConfiguration) MaxTries() int { return 1 + len(c.TimeoutRetries) }

// Timeout of one try.
func (c RetryConfiguration) Timeout() time.Duration {
	return time.Duration(c.HttpTimeout) * time.Second
}

// Wait is how long to wait before the next try after tries tries; false when there is none.
func (c RetryConfiguration) Wait(tries int) (time.Duration, bool) {
	if tries < 1 || tries > len(c.TimeoutRetries) {
		return 0, false
	}
	return time.Duration(c.TimeoutRetries[tries-1]) * time.Second, true
}

// Retries reports whether an answer with this status is tried again.
func (c RetryConfiguration) Retries(status int) bool {
	return slices.Contains(c.HttpStatusRetries, status)
}

// unavailable is the status 503.
const unavailable = 503

// OwnRetries reports whether the user has said how an answer with this status is tried again, which else means that the
// function is busy: by naming it, or for 503 by writing TimeoutRetries. An older scaler does not tell who wrote a list,
// but one that is not the default is the user's.
func (c RetryConfiguration) OwnRetries(status int) bool {
	def := defaultRetries()
	timeouts := c.OwnTimeouts || !slices.Equal(c.TimeoutRetries, def.TimeoutRetries)
	statuses := c.OwnStatuses || !slices.Equal(c.HttpStatusRetries, def.HttpStatusRetries)
	return timeouts && status == unavailable || statuses && c.Retries(status)
}

// Done reports whether an answer with this status says that the work was done. 304 means that there was
// nothing to do, unless HttpStatusRetries lists it.
func (c RetryConfiguration) Done(status int) bool {
	const notModified = 304
	return status >= 200 && status < 300 || status == notModified && !c.Retries(status) || slices.Contains(c.HttpStatusSuccess, status)
}

// Undone says why an answer below 400 does not count as done, and what would change that. place is where it redirected
// to; empty: nowhere. section is the member of SlimFaas/Configuration that decides.
func Undone(section string, status int, place string) string {
	if place != "" {
		place = ", redirected to " + place
	}
	return fmt.Sprintf(
		"status %d%s: the work counts as done with 2xx, and with what %s.HttpStatusSuccess of SlimFaas/Configuration names",
		status, place, section,
	)
}

// Timeout until response headers, and for the wait of a cold call.
func (c SyncConfiguration) Timeout() time.Duration {
	return time.Duration(c.HttpTimeout) * time.Second
}

// String is the word users write.
func (v Visibility) String() string {
	if v == Public {
		return "Public"
	}
	return "Private"
}

// String is the word users write.
func (t Trust) String() string {
	if t == Trusted {
		return "Trusted"
	}
	return "Untrusted"
}

// Encode is the specification as it travels in table records.
func Encode(s Specification) []byte {
	b, err := json.Marshal(s)
	if err != nil {
		panic("encoding a specification: " + err.Error()) // only a NaN threshold could: Parse and Decode let none through
	}
	return b
}

// Decode reads what Encode wrote, also by another version: unknown fields are ignored, missing ones have their default.
func Decode(encoded []byte) (Specification, error) {
	s := Default()
	if err := json.Unmarshal(encoded, &s); err != nil {
		return Default(), fmt.Errorf("decoding a specification: %w", err)
	}
	s.Schedule = s.Schedule.located()
	return s, nil
}
