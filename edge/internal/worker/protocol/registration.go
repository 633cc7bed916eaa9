package protocol

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/digest"
)

// Registration is a worker's validated request to serve a function.
type Registration struct {
	// Name is the function's name in lower case, as in the function table. OriginalName is the worker's own
	// spelling.
	Name, OriginalName string
	Spec               function.Specification
	// Fingerprint is equal for equal configurations, whatever the order of their lists.
	Fingerprint []byte
	// Warnings describe the parts of the configuration that are ignored or adjusted.
	Warnings []string
}

// Refusal messages, worded exactly as in SlimFaas for .NET. A %s stands for Registration.OriginalName.
const (
	RefusalNoName            = "Invalid register payload: functionName is required."
	RefusalAlreadyRegistered = "This connection is already registered."
	RefusalStreamConflict    = "Conflicting Stream configuration."
	RefusalWorkloadExists    = "Function '%s' is already declared as a Kubernetes deployment. " +
		"WebSocket clients cannot use the same name as an existing Kubernetes function."
	RefusalConfigMismatch = "Function '%s' already has registered clients with a different configuration. " +
		"All WebSocket clients with the same function name must share the same configuration."
)

// maxListLength limits the length of each list in a configuration.
const maxListLength = 256

// workerConfig is the configuration in a Register message. Its fields are named after the annotations of a
// deployed function in SlimFaas for .NET, and have the same meaning (see function.Specification).
type workerConfig struct {
	DependsOn                []string         `json:"DependsOn"`
	SubscribeEvents          []visibilityRule `json:"SubscribeEvents"`
	PathsStartWithVisibility pathRules        `json:"PathsStartWithVisibility"`
	DefaultVisibility        enumValue        `json:"DefaultVisibility"`
	DefaultTrust             enumValue        `json:"DefaultTrust"`
	// Configuration holds timeouts and retries as JSON, like the annotation SlimFaas/Configuration.
	Configuration                                    string `json:"Configuration"`
	ReplicasStartAsSoonAsOneFunctionRetrieveARequest bool   `json:"ReplicasStartAsSoonAsOneFunctionRetrieveARequest"`
	// These limit the concurrent calls of the whole function and of one worker, respectively.
	NumberParallelRequest       int32 `json:"NumberParallelRequest"`
	NumberParallelRequestPerPod int32 `json:"NumberParallelRequestPerPod"`
	// The two limits are the retention that the worker asks for in each of its streams.
	SubscribeStreams    []visibilityRule `json:"SubscribeStreams"`
	StreamMaxAgeSeconds *int64           `json:"StreamMaxAgeSeconds"`
	StreamMaxLength     *int64           `json:"StreamMaxLength"`
}

// enumValue is the value of a .NET enum, given by name or by number. It is empty if the field was not set.
type enumValue string

func (v *enumValue) UnmarshalJSON(b []byte) error {
	if json.Unmarshal(b, (*string)(v)) != nil {
		*v = enumValue(b)
	}
	return nil
}

// isRestrictive reports whether v is anything other than the enum's permissive value, which is written as
// permissiveName or as the number 0. An unrecognized value thus fails closed. If v is empty, the result is
// defaultValue.
func (v enumValue) isRestrictive(permissiveName string, defaultValue bool) bool {
	text := strings.TrimSpace(string(v))
	if text == "" {
		return defaultValue
	}
	return text != "0" && !strings.EqualFold(text, permissiveName)
}

func (v enumValue) toVisibility(defaultValue function.Visibility) function.Visibility {
	if v.isRestrictive("Public", defaultValue != function.Public) {
		return function.Private
	}
	return function.Public
}

// visibilityRule is the name of an event or a stream, or a path, with its visibility. Older clients send an event
// as a bare string.
type visibilityRule struct {
	Name       string    `json:"Name"`
	Path       string    `json:"Path"`
	Visibility enumValue `json:"Visibility"`
	// DeliveryMode is only for a stream.
	DeliveryMode enumValue `json:"DeliveryMode"`
}

func (r *visibilityRule) UnmarshalJSON(b []byte) error {
	if b[0] == '"' {
		return json.Unmarshal(b, &r.Name)
	}
	type withoutUnmarshaler visibilityRule
	return json.Unmarshal(b, (*withoutUnmarshaler)(r))
}

// pathRules is an ordered list of rules for paths. Older clients send a JSON object, whose field order is
// significant.
type pathRules []visibilityRule

func (r *pathRules) UnmarshalJSON(b []byte) error {
	if b[0] != '{' {
		return json.Unmarshal(b, (*[]visibilityRule)(r))
	}
	d := json.NewDecoder(bytes.NewReader(b))
	_, err := d.Token()
	for err == nil && d.More() {
		var path json.Token
		path, err = d.Token()
		if err == nil {
			rule := visibilityRule{Path: fmt.Sprint(path)}
			err = d.Decode(&rule.Visibility)
			*r = append(*r, rule)
		}
	}
	return err
}

// ParseRegistration decodes and validates the payload of a Register message. The text of an error is sent to
// the worker as the refusal.
//
//nolint:staticcheck,revive // refusals are sentences
func ParseRegistration(payload []byte) (*Registration, error) {
	var request struct {
		FunctionName  string       `json:"FunctionName"`
		Configuration workerConfig `json:"Configuration"`
	}
	c, defaults := &request.Configuration, function.Default()
	c.NumberParallelRequest = int32(defaults.NumberParallelRequest)
	c.NumberParallelRequestPerPod = int32(defaults.NumberParallelRequestPerPod)
	err := json.Unmarshal(payload, &request)
	r := &Registration{OriginalName: strings.TrimSpace(request.FunctionName)}
	r.Name = strings.ToLower(r.OriginalName)
	switch typeErr, _ := errors.AsType[*json.UnmarshalTypeError](err); {
	case r.Name == "":
		return nil, errors.New(RefusalNoName)
	case typeErr != nil && typeErr.Field != "":
		return nil, fmt.Errorf("Invalid register payload: %s cannot be a JSON %s.", typeErr.Field, typeErr.Value)
	case typeErr != nil: // encoding/json does not say where a custom decoder has failed
		return nil, fmt.Errorf("Invalid register payload: an item of a list cannot be a JSON %s.", typeErr.Value)
	case err != nil:
		return nil, fmt.Errorf("Invalid register payload: %w.", err)
	case !function.ValidName(r.Name):
		return nil, errors.New("Invalid register payload: functionName must consist of at most 253 letters, digits, '_', " +
			"'.' and '-', and must begin and end with a letter, digit or '_'.")
	case min(c.NumberParallelRequest, c.NumberParallelRequestPerPod) < 1:
		return nil, errors.New(
			"Invalid register payload: numberParallelRequest and numberParallelRequestPerPod must be at least 1.")
	case max(len(c.DependsOn), len(c.SubscribeEvents), len(c.SubscribeStreams),
		len(c.PathsStartWithVisibility)) > maxListLength:
		return nil, fmt.Errorf("Invalid register payload: a list must have at most %d items.", maxListLength)
	}
	r.buildSpec(c)
	if err := r.addStreams(c); err != nil {
		return nil, fmt.Errorf("Invalid register payload: %w.", err)
	}
	r.Fingerprint = computeFingerprint(r.Spec, c)
	return r, nil
}

// buildSpec sets r.Spec and r.Warnings from c.
func (r *Registration) buildSpec(c *workerConfig) {
	annotations := map[string]string{}
	if strings.HasPrefix(strings.TrimSpace(c.Configuration), "{") { // older clients send free text here
		annotations[function.AnnotationConfiguration] = c.Configuration
	}
	spec, problems := function.Parse(r.Name, annotations)
	r.Warnings = append(problems.Strings(), function.Warnings(r.Name, annotations)...)
	// Override the settings that do not apply to workers. A 202 from a worker always means that the result
	// follows later, so it is not a success. SlimFaas never starts or probes a worker.
	asyncConfig := &spec.Configuration.DefaultAsync
	asyncConfig.NoCallback = false
	asyncConfig.HttpStatusSuccess = slices.DeleteFunc(asyncConfig.HttpStatusSuccess, func(status int) bool {
		return status == 202
	})
	spec.ReplicasAtStart = 0
	spec.ProbeEarly = false
	spec.PreserveHost = true

	spec.NumberParallelRequest = int(c.NumberParallelRequest)
	spec.NumberParallelRequestPerPod = int(c.NumberParallelRequestPerPod)
	spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest = c.ReplicasStartAsSoonAsOneFunctionRetrieveARequest
	spec.DependsOn = slices.Compact(slices.Sorted(slices.Values(c.DependsOn)))
	spec.DefaultVisibility = c.DefaultVisibility.toVisibility(function.Public)
	// A worker that does not state its trust level is trusted.
	if c.DefaultTrust.isRestrictive("Trusted", false) {
		spec.DefaultTrust = function.Untrusted
	}
	for _, event := range c.SubscribeEvents {
		if name := strings.TrimSpace(event.Name); name != "" {
			spec.SubscribeEvents = append(spec.SubscribeEvents,
				function.Subscription{Name: name, Visibility: event.Visibility.toVisibility(spec.DefaultVisibility)})
		}
	}
	for _, entry := range c.PathsStartWithVisibility {
		rule := function.PathRule{
			Path:       strings.TrimSpace(entry.Path),
			Visibility: entry.Visibility.toVisibility(function.Public),
		}
		if rule.Visibility == function.Private {
			rule.Path, _, _ = strings.Cut(rule.Path, "*") // rules are prefixes, so a literal * would protect nothing
		} else if rule.Path == "" {
			continue
		}
		spec.PathsStartWithVisibility = append(spec.PathsStartWithVisibility, rule)
	}
	r.Spec = spec
}

// addStreams adds the stream subscriptions of c to r.Spec, sorted by name.
func (r *Registration) addStreams(c *workerConfig) error {
	if len(c.SubscribeStreams) == 0 {
		return nil
	}
	maxAgeSeconds := limitOr(c.StreamMaxAgeSeconds, int(function.DefaultStreamMaxAge/time.Second))
	maxLength := limitOr(c.StreamMaxLength, function.DefaultStreamMaxLength)
	if min(maxAgeSeconds, maxLength) < 1 {
		return errors.New("streamMaxAgeSeconds and streamMaxLength must be at least 1")
	}
	for _, stream := range c.SubscribeStreams {
		subscription := function.StreamSubscription{
			Name:          strings.TrimSpace(stream.Name),
			Visibility:    stream.Visibility.toVisibility(r.Spec.DefaultVisibility),
			MaxAgeSeconds: maxAgeSeconds,
			MaxLength:     maxLength,
		}
		earlier, isRepeated := r.Spec.StreamSubscription(subscription.Name)
		switch {
		case !function.ValidStreamName(subscription.Name):
			return fmt.Errorf("a name in subscribeStreams must consist of %s", function.StreamNameRule)
		case stream.DeliveryMode.isRestrictive(function.Single.String(), false):
			return fmt.Errorf("a worker cannot get the broadcasts of %s; leave out deliveryMode, or use subscribeEvents "+
				"to reach every worker", subscription.Name)
		case isRepeated && earlier != subscription:
			return fmt.Errorf("subscribeStreams lists %s as both Public and Private", subscription.Name)
		case !isRepeated:
			r.Spec.SubscribeStreams = append(r.Spec.SubscribeStreams, subscription)
			if subscription.Visibility != stream.Visibility.toVisibility(function.Private) { // public only by default
				r.Spec.StreamsWithoutPrefix = append(r.Spec.StreamsWithoutPrefix, subscription.Name)
			}
		}
	}
	slices.Sort(r.Spec.StreamsWithoutPrefix)
	slices.SortFunc(r.Spec.SubscribeStreams, func(a, b function.StreamSubscription) int {
		return cmp.Compare(a.Name, b.Name)
	})
	return nil
}

// limitOr returns the limit that a worker has sent, or else fallback.
func limitOr(sent *int64, fallback int) int {
	if sent == nil {
		return fallback
	}
	return int(min(*sent, math.MaxInt32))
}

// In a fingerprint, these stand for a retention that the worker has left out. The queue stores fingerprints, so they
// do not follow the defaults.
const (
	omittedStreamMaxAge    = 86400
	omittedStreamMaxLength = 100000
)

// computeFingerprint hashes only the settings that the worker sent, so that edges of different releases agree
// even if their defaults differ.
func computeFingerprint(s function.Specification, c *workerConfig) []byte {
	events := slices.SortedFunc(slices.Values(s.SubscribeEvents), func(a, b function.Subscription) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Visibility, b.Visibility))
	})
	paths := slices.SortedFunc(slices.Values(s.PathsStartWithVisibility), func(a, b function.PathRule) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Visibility, b.Visibility))
	})
	var text strings.Builder
	fmt.Fprintf(&text, "%q %q %d %d %d %d %t", s.DependsOn, c.Configuration, s.DefaultVisibility, s.DefaultTrust,
		s.NumberParallelRequest, s.NumberParallelRequestPerPod, s.ReplicasStartAsSoonAsOneFunctionRetrieveARequest)
	for _, e := range events {
		fmt.Fprintf(&text, " event %q %d", e.Name, e.Visibility)
	}
	for _, rule := range paths {
		fmt.Fprintf(&text, " path %q %d", rule.Path, rule.Visibility)
	}
	for _, stream := range s.SubscribeStreams {
		fmt.Fprintf(&text, " stream %q %d %d %d", stream.Name, stream.Visibility,
			limitOr(c.StreamMaxAgeSeconds, omittedStreamMaxAge), limitOr(c.StreamMaxLength, omittedStreamMaxLength))
	}
	sum := digest.Sumf("%s", text.String())
	return sum[:]
}
