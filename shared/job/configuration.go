package job

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// Visibility says who may start a job.
type Visibility string

// Values of Visibility.
const (
	Public  Visibility = "Public"
	Private Visibility = "Private" // internal callers and holders of keys only; to all others the job does not exist
)

// RestartPolicy says what a failed run starts again: the whole run anew, or its container in place.
type RestartPolicy string

// Values of RestartPolicy, as Kubernetes has them.
const (
	RestartNever     RestartPolicy = "Never"
	RestartOnFailure RestartPolicy = "OnFailure"
)

// Variable is one environment variable of a run: a value, or a reference that Kubernetes resolves.
type Variable struct {
	Name             string            `json:"Name"`
	Value            string            `json:"Value,omitempty"`
	SecretRef        *KeyRef           `json:"SecretRef,omitempty"`
	ConfigMapRef     *KeyRef           `json:"ConfigMapRef,omitempty"`
	FieldRef         *FieldRef         `json:"FieldRef,omitempty"`
	ResourceFieldRef *ResourceFieldRef `json:"ResourceFieldRef,omitempty"`
}

// KeyRef names one key of a Secret or a ConfigMap.
type KeyRef struct {
	Name string `json:"Name"`
	Key  string `json:"Key"`
}

// FieldRef names a field of the pod.
type FieldRef struct {
	FieldPath string `json:"FieldPath"`
}

// ResourceFieldRef names a request or limit of a container.
type ResourceFieldRef struct {
	ContainerName string `json:"ContainerName"`
	Resource      string `json:"Resource"`
	Divisor       string `json:"Divisor"`
}

// plain: the value stands in the variable itself.
func (v Variable) plain() bool { return v.sources() == 0 || v.Value != "" }

// sources counts where the value comes from; an empty value counts as none.
func (v Variable) sources() int {
	n := 0
	for _, is := range []bool{v.Value != "", v.SecretRef != nil, v.ConfigMapRef != nil, v.FieldRef != nil, v.ResourceFieldRef != nil} {
		if is {
			n++
		}
	}
	return n
}

// Configuration is what runs of a job are made of, and within which limits. It travels as JSON in the function table, so a field keeps its
// name for ever.
type Configuration struct {
	Image           string     `json:"Image"`
	ImagesWhitelist []string   `json:"ImagesWhitelist"` // images that a request may name instead; `*` stands for any text. Image itself is always allowed
	Visibility      Visibility `json:"Visibility"`
	// NumberParallelJob is how many runs there are at the same time, those that start, retry or end included. 0: 1.
	NumberParallelJob int `json:"NumberParallelJob"`
	// BackoffLimit is how often a failed run is tried again.
	BackoffLimit *int `json:"BackoffLimit"`
	// TtlSecondsAfterFinished is how long what is left of a run (its pod, its container) stays after its end, in seconds.
	TtlSecondsAfterFinished *int          `json:"TtlSecondsAfterFinished"`
	RestartPolicy           RestartPolicy `json:"RestartPolicy"`
	// ActiveDeadlineSeconds (ours) is how long a run may take at most, all its attempts and the pauses between them
	// together. Nil: as long as it wants.
	ActiveDeadlineSeconds *int `json:"ActiveDeadlineSeconds,omitempty"`
	// Resources are the most that a request may ask for, and what a run has without one.
	Resources    *Resources `json:"Resources"`
	DependsOn    []string   `json:"DependsOn"` // functions that are awake and ready before a run starts, and stay so while it runs
	Environments []Variable `json:"Environments,omitempty"`
	Schedules    []Schedule `json:"Schedules,omitempty"`
	// JobCallbackFunction (ours) is called with the result of each run. Empty: nobody is.
	JobCallbackFunction string `json:"JobCallbackFunction,omitempty"`
}

// WithoutValues is the configuration for those who only check requests: the values of its variables are secrets to them.
func (c Configuration) WithoutValues() Configuration {
	c.Environments = slices.Clone(c.Environments)
	for i := range c.Environments {
		c.Environments[i].Value = ""
	}
	return c
}

// Complete fills in what a configuration leaves open, and says what is wrong with it. What is wrong is replaced by its default, so that one
// mistake costs a job one setting and not its life.
func (c Configuration) Complete() (Configuration, []error) {
	var faults []error
	fault := func(err error) { faults = append(faults, err) }
	c.DependsOn = names(c.DependsOn)
	c.ImagesWhitelist = names(c.ImagesWhitelist)
	switch typed.Word(string(c.Visibility), string(Public), string(Private), "") {
	case 0:
		c.Visibility = Public
	case 1, 2:
		c.Visibility = Private
	default:
		fault(wrong("Visibility", string(c.Visibility), "Public or Private"))
		c.Visibility = Private
	}
	if c.NumberParallelJob < 1 || c.NumberParallelJob > MaxParallel {
		if c.NumberParallelJob != 0 {
			fault(wrong("NumberParallelJob", fmt.Sprint(c.NumberParallelJob), "a number from 1 to %d", MaxParallel))
		}
		c.NumberParallelJob = 1
	}
	c.BackoffLimit = within(c.BackoffLimit, "BackoffLimit", MaxBackoffLimit, 1, fault)
	c.TtlSecondsAfterFinished = within(c.TtlSecondsAfterFinished, "TtlSecondsAfterFinished", MaxTTL, 60, fault)
	if c.ActiveDeadlineSeconds != nil {
		if err := checkDeadline(*c.ActiveDeadlineSeconds); err != nil {
			fault(err)
			c.ActiveDeadlineSeconds = nil
		}
	}
	if c.RestartPolicy != RestartNever && c.RestartPolicy != RestartOnFailure {
		if c.RestartPolicy != "" {
			fault(wrong("RestartPolicy", string(c.RestartPolicy), "Never or OnFailure"))
		}
		c.RestartPolicy = RestartNever
	}
	if c.Resources != nil {
		if err := c.Resources.check(); err != nil {
			fault(err)
			c.Resources = nil
		}
	}
	if c.Resources == nil {
		c.Resources = defaultResources()
	}
	schedules := c.Schedules
	c.Schedules = nil
	for i, schedule := range schedules {
		if _, err := schedule.Check(); err != nil {
			fault(fmt.Errorf("schedule %d of Schedules never runs: %w", i, err))
			continue
		}
		c.Schedules = append(c.Schedules, schedule)
	}
	return c, faults
}

// within is a number from 0 to most; otherwise, where it is given, a fault and the default.
func within(n *int, field string, most, fallback int, fault func(error)) *int {
	if n != nil {
		if *n >= 0 && *n <= most {
			return n
		}
		fault(wrong(field, fmt.Sprint(*n), "a number from 0 to %d", most))
	}
	return &fallback
}

// names are the items of a list without blanks around them, and without empty ones.
func names(list []string) []string {
	var trimmed []string
	for _, item := range list {
		item = strings.TrimSpace(item)
		if item != "" {
			trimmed = append(trimmed, item)
		}
	}
	return trimmed
}

// Configurations are all jobs by name, in lower case.
type Configurations map[string]Configuration

// ParseConfigurations reads the text of SlimFaas__JobsConfiguration. The configurations are complete; a name that cannot be used, and each
// fault of a configuration, is an error that names the job.
func ParseConfigurations(text string) (Configurations, []error) {
	var document struct {
		Configurations map[string]Configuration `json:"Configurations"`
		Schedules      map[string][]Schedule    `json:"Schedules"`
	}
	if strings.TrimSpace(text) == "" {
		return Configurations{}, nil
	}
	if err := decode([]byte(timesToSeconds(text)), &document); err != nil {
		return Configurations{}, []error{err}
	}
	all := Configurations{}
	var faults []error
	for _, written := range slices.Sorted(maps.Keys(document.Configurations)) {
		name, err := ParseName(written)
		if err != nil {
			faults = append(faults, err)
			continue
		}
		all[name] = document.Configurations[written]
	}
	for _, written := range slices.Sorted(maps.Keys(document.Schedules)) {
		name := strings.ToLower(written)
		configuration, ok := all[name]
		if !ok {
			faults = append(faults, fmt.Errorf("schedules of %q: there is no configuration of this name", shorten(written)))
			continue
		}
		configuration.Schedules = append(configuration.Schedules, document.Schedules[written]...)
		all[name] = configuration
	}
	for name, configuration := range all {
		complete, wrong := configuration.Complete()
		all[name] = complete
		for _, err := range wrong {
			faults = append(faults, fmt.Errorf("job %s: %w", name, err))
		}
	}
	return all, faults
}

// decode reads one JSON value, and says where a value of another type stands.
func decode(text []byte, into any) error {
	decoder := json.NewDecoder(strings.NewReader(string(text)))
	err := decoder.Decode(into)
	if err == nil {
		if _, err = decoder.Token(); errors.Is(err, io.EOF) {
			return nil
		}
		return fmt.Errorf("read the JSON: something follows its end at byte %d", decoder.InputOffset())
	}
	var kind *json.UnmarshalTypeError
	if errors.As(err, &kind) && kind.Field != "" {
		return wrong(kind.Field, kind.Value, "%s", kindOf(kind.Type.Kind().String()))
	}
	return fmt.Errorf("read the JSON: %w", err)
}

// kindOf is a kind of Go in the words of JSON.
func kindOf(kind string) string {
	switch {
	case kind == "slice":
		return "an array"
	case kind == "map", kind == "struct", kind == "ptr":
		return "an object"
	case strings.HasPrefix(kind, "int"):
		return "a whole number"
	}
	return "a " + kind
}
