package protocol

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// Registration is what a worker asks for.
type Registration struct {
	// Name is the function's name in the table, in lower case. Written is the name as the worker wrote it.
	Name, Written string
	Spec          function.Specification
	// Fingerprint is equal for equal configurations, whatever the order of their lists.
	Fingerprint []byte
	// Warnings say which parts of the configuration are not used as they were written.
	Warnings []string
}

// Refusals in the original's words. Those with %s take the name as the worker wrote it.
const (
	NoName   = "Invalid register payload: functionName is required."
	Twice    = "This connection is already registered."
	Workload = "Function '%s' is already declared as a Kubernetes deployment. " +
		"WebSocket clients cannot use the same name as an existing Kubernetes function."
	Different = "Function '%s' already has registered clients with a different configuration. " +
		"All WebSocket clients with the same function name must share the same configuration."
)

// maxItems is how long a list of a configuration may be.
const maxItems = 256

type configuration struct {
	DependsOn                                        []string `json:"DependsOn"`
	SubscribeEvents                                  []item   `json:"SubscribeEvents"`
	PathsStartWithVisibility                         items    `json:"PathsStartWithVisibility"`
	DefaultVisibility                                word     `json:"DefaultVisibility"`
	DefaultTrust                                     word     `json:"DefaultTrust"`
	Configuration                                    string   `json:"Configuration"`
	ReplicasStartAsSoonAsOneFunctionRetrieveARequest bool     `json:"ReplicasStartAsSoonAsOneFunctionRetrieveARequest"`
	NumberParallelRequest                            int32    `json:"NumberParallelRequest"`
	NumberParallelRequestPerPod                      int32    `json:"NumberParallelRequestPerPod"`
}

// word is a value of an enumeration, by name or by number. Empty: it was not given.
type word string

func (w *word) UnmarshalJSON(b []byte) error {
	if json.Unmarshal(b, (*string)(w)) != nil {
		*w = word(b)
	}
	return nil
}

// closes says whether the word is another one than open. So a word that cannot be read closes.
func (w word) closes(open string, absent bool) bool {
	text := strings.TrimSpace(string(w))
	if text == "" {
		return absent
	}
	return text != "0" && !strings.EqualFold(text, open)
}

func (w word) visibility(absent function.Visibility) function.Visibility {
	if w.closes("Public", absent != function.Public) {
		return function.Private
	}
	return function.Public
}

// item is an event or a path with its visibility. Early clients send an event as a plain name.
type item struct {
	Name       string `json:"Name"`
	Path       string `json:"Path"`
	Visibility word   `json:"Visibility"`
}

func (i *item) UnmarshalJSON(b []byte) error {
	if b[0] == '"' {
		return json.Unmarshal(b, &i.Name) //nolint:wrapcheck // ReadRegistration names the step
	}
	type plain item
	return json.Unmarshal(b, (*plain)(i)) //nolint:wrapcheck // ReadRegistration names the step
}

// items are the rules for paths. Early clients send an object, and the order of its members counts.
type items []item

//nolint:wrapcheck // ReadRegistration names the step
func (l *items) UnmarshalJSON(b []byte) error {
	if b[0] != '{' {
		return json.Unmarshal(b, (*[]item)(l))
	}
	d := json.NewDecoder(bytes.NewReader(b))
	_, err := d.Token()
	for err == nil && d.More() {
		var path json.Token
		if path, err = d.Token(); err == nil {
			rule := item{Path: fmt.Sprint(path)}
			err = d.Decode(&rule.Visibility)
			*l = append(*l, rule)
		}
	}
	return err
}

// ReadRegistration reads the payload of Register. The error's text is the refusal.
//
//nolint:staticcheck,revive // refusals are sentences
func ReadRegistration(payload []byte) (*Registration, error) {
	var p struct {
		FunctionName  string        `json:"FunctionName"`
		Configuration configuration `json:"Configuration"`
	}
	c, defaults := &p.Configuration, function.Default()
	c.NumberParallelRequest = int32(defaults.NumberParallelRequest)             //nolint:gosec // the default is 10
	c.NumberParallelRequestPerPod = int32(defaults.NumberParallelRequestPerPod) //nolint:gosec // the default is 10
	err := json.Unmarshal(payload, &p)
	r := &Registration{Written: strings.TrimSpace(p.FunctionName)}
	r.Name = strings.ToLower(r.Written)
	switch wrong, _ := errors.AsType[*json.UnmarshalTypeError](err); {
	case r.Name == "":
		return nil, errors.New(NoName)
	case wrong != nil:
		return nil, fmt.Errorf("Invalid register payload: %s cannot be a JSON %s.", wrong.Field, wrong.Value)
	case err != nil:
		return nil, fmt.Errorf("Invalid register payload: %w.", err)
	case !function.ValidName(r.Name):
		return nil, errors.New("Invalid register payload: functionName may have letters, digits, '_', '.' and '-', " +
			"begins and ends with a letter, digit or '_', and has at most 253 characters.")
	case min(c.NumberParallelRequest, c.NumberParallelRequestPerPod) < 1:
		return nil, errors.New(
			"Invalid register payload: numberParallelRequest and numberParallelRequestPerPod are at least 1.")
	case max(len(c.DependsOn), len(c.SubscribeEvents), len(c.PathsStartWithVisibility)) > maxItems:
		return nil, fmt.Errorf("Invalid register payload: a list has at most %d items.", maxItems)
	}
	r.specify(c)
	r.Fingerprint = fingerprint(r.Spec, c.Configuration)
	return r, nil
}

// specify sets Spec and Warnings.
func (r *Registration) specify(c *configuration) {
	annotations := map[string]string{}
	if strings.HasPrefix(strings.TrimSpace(c.Configuration), "{") { // early clients send any text here
		annotations[function.AnnotationConfiguration] = c.Configuration
	}
	spec, problems := function.Parse(r.Name, annotations)
	r.Warnings = append(problems.Strings(), function.Warnings(r.Name, annotations)...)
	// A worker's 202 always promises a result, and nobody starts a worker.
	async := &spec.Configuration.DefaultAsync
	async.NoCallback = false
	async.HttpStatusSuccess = slices.DeleteFunc(async.HttpStatusSuccess, func(status int) bool { return status == 202 })
	spec.ReplicasAtStart, spec.ProbeEarly, spec.PreserveHost = 0, false, true

	spec.NumberParallelRequest = int(c.NumberParallelRequest)
	spec.NumberParallelRequestPerPod = int(c.NumberParallelRequestPerPod)
	spec.ReplicasStartAsSoonAsOneFunctionRetrieveARequest = c.ReplicasStartAsSoonAsOneFunctionRetrieveARequest
	spec.DependsOn = slices.Compact(slices.Sorted(slices.Values(c.DependsOn)))
	spec.DefaultVisibility = c.DefaultVisibility.visibility(function.Public)
	if c.DefaultTrust.closes("Trusted", false) {
		spec.DefaultTrust = function.Untrusted
	}
	for _, event := range c.SubscribeEvents {
		if name := strings.TrimSpace(event.Name); name != "" {
			spec.SubscribeEvents = append(spec.SubscribeEvents,
				function.Subscription{Name: name, Visibility: event.Visibility.visibility(spec.DefaultVisibility)})
		}
	}
	for _, given := range c.PathsStartWithVisibility {
		rule := function.PathRule{
			Path: strings.TrimSpace(given.Path), Visibility: given.Visibility.visibility(function.Public),
		}
		if rule.Visibility == function.Private {
			rule.Path, _, _ = strings.Cut(rule.Path, "*") // no path has a star, so the rule would close nothing
		} else if rule.Path == "" {
			continue
		}
		spec.PathsStartWithVisibility = append(spec.PathsStartWithVisibility, rule)
	}
	r.Spec = spec
}

// fingerprint hashes only what the worker has said. Edges of different releases then agree, whatever their defaults.
func fingerprint(s function.Specification, inner string) []byte {
	events := slices.SortedFunc(slices.Values(s.SubscribeEvents), func(a, b function.Subscription) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Visibility, b.Visibility))
	})
	paths := slices.SortedFunc(slices.Values(s.PathsStartWithVisibility), func(a, b function.PathRule) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Visibility, b.Visibility))
	})
	h := sha256.New()
	_, _ = fmt.Fprintf(h, "%q %q %d %d %d %d %t", s.DependsOn, inner, s.DefaultVisibility, s.DefaultTrust,
		s.NumberParallelRequest, s.NumberParallelRequestPerPod, s.ReplicasStartAsSoonAsOneFunctionRetrieveARequest)
	for _, e := range events {
		_, _ = fmt.Fprintf(h, " event %q %d", e.Name, e.Visibility)
	}
	for _, p := range paths {
		_, _ = fmt.Fprintf(h, " path %q %d", p.Path, p.Visibility)
	}
	return h.Sum(nil)
}
