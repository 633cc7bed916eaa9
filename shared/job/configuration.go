package job

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Visibility determines who may start a job.
type Visibility string

// Values of Visibility.
const (
	Public  Visibility = "Public"
	Private Visibility = "Private" // only for internal callers and API key holders; hidden from others
)

// RestartPolicy determines whether a failed run is retried from scratch or by restarting its container in
// place.
type RestartPolicy string

// Values of RestartPolicy, as Kubernetes has them.
const (
	RestartNever     RestartPolicy = "Never"
	RestartOnFailure RestartPolicy = "OnFailure"
)

// Entrypoint says what is known of the program that gets a run's arguments.
type Entrypoint string

// Values of Entrypoint.
const (
	EntrypointOwn       Entrypoint = ""          // the job names it, whichever image runs
	EntrypointInspected Entrypoint = "Inspected" // the image names it, and the platform has looked into the job's own
	EntrypointUnknown   Entrypoint = "Unknown"   // the image may name none, so that the first argument is the program
)

// Source says where a job is defined, and so where its owner can change it.
type Source string

// Values of Source.
const (
	SourceCronJob           Source = "CronJob"
	SourceContainer         Source = "Container"
	SourceKubernetesSetting Source = "KubernetesSetting" // see SettingName
	SourceDockerSetting     Source = "DockerSetting"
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

// isLiteral reports whether the variable has a literal value rather than a reference.
func (v Variable) isLiteral() bool { return v.countSources() == 0 || v.Value != "" }

// countSources returns how many of the value and reference fields are set.
func (v Variable) countSources() int {
	n := 0
	for _, isSet := range []bool{
		v.Value != "", v.SecretRef != nil, v.ConfigMapRef != nil, v.FieldRef != nil, v.ResourceFieldRef != nil,
	} {
		if isSet {
			n++
		}
	}
	return n
}

// Configuration holds the defaults and limits for the runs (executions) of a job. Scalers send it to edges as
// JSON, also across releases, so fields must never be renamed.
type Configuration struct {
	Image           string     `json:"Image"`
	ImagesWhitelist []string   `json:"ImagesWhitelist"` // images allowed besides Image; `*` is a wildcard
	Visibility      Visibility `json:"Visibility"`
	// NumberParallelJob limits concurrent runs, including those that are starting, retrying or stopping. Zero
	// means 1.
	NumberParallelJob int `json:"NumberParallelJob"`
	// BackoffLimit is the number of retries of a failed run.
	BackoffLimit *int `json:"BackoffLimit"`
	// TtlSecondsAfterFinished is how long the pod or container of a finished run is kept.
	TtlSecondsAfterFinished *int          `json:"TtlSecondsAfterFinished"`
	RestartPolicy           RestartPolicy `json:"RestartPolicy"`
	// ActiveDeadlineSeconds limits the total duration of a run, including all attempts and the delays between
	// them. Nil means no limit. SlimFaas for .NET does not have this field.
	ActiveDeadlineSeconds *int `json:"ActiveDeadlineSeconds,omitempty"`
	// Resources is both the default for a run and the maximum that a request may ask for.
	Resources *Resources `json:"Resources"`
	DependsOn []string   `json:"DependsOn" ref:"SlimFaas/DependsOn"` // functions kept ready before and during a run
	// Environments lists the environment variables of each run.
	Environments []Variable `json:"Environments,omitempty"`
	Schedules    []Schedule `json:"Schedules,omitempty"`
	// JobCallbackFunction, if set, names the function that receives the result of each run. SlimFaas for .NET
	// does not have this field.
	JobCallbackFunction string `json:"JobCallbackFunction,omitempty" ref:"SlimFaas/JobCallbackFunction"`
	// ArgsChooseProgram is set by the platform if a request's Args would replace the job's program, or say what a
	// wrapper such as docker-entrypoint.sh runs.
	ArgsChooseProgram bool `json:"ArgsChooseProgram,omitempty"`
	// Entrypoint and Source are set by the platforms that run images.
	Entrypoint Entrypoint `json:"Entrypoint,omitempty"`
	Source     Source     `json:"Source,omitempty"`
}

// WithoutEnvValues returns a copy of c without the values of its environment variables, which may be secret, for
// components that only validate requests.
func (c Configuration) WithoutEnvValues() Configuration {
	c.Environments = slices.Clone(c.Environments)
	for i := range c.Environments {
		c.Environments[i].Value = ""
	}
	return c
}

// Complete fills in defaults and validates c. An invalid setting is returned as an error and replaced by its
// default, so that one mistake does not disable the whole job.
func (c Configuration) Complete() (Configuration, []error) {
	var errs []error
	report := func(err error) { errs = append(errs, err) }
	c.DependsOn = trimNames(c.DependsOn)
	c.ImagesWhitelist = trimNames(c.ImagesWhitelist)
	switch userinput.EnumIndex(string(c.Visibility), string(Public), string(Private), "") {
	case 0:
		c.Visibility = Public
	case 1, 2: // Private or empty
		c.Visibility = Private
	default:
		report(invalidField("Visibility", string(c.Visibility), "Public or Private"))
		c.Visibility = Private
	}
	if c.NumberParallelJob < 1 || c.NumberParallelJob > MaxParallelRuns {
		if c.NumberParallelJob != 0 {
			report(invalidField("NumberParallelJob", fmt.Sprint(c.NumberParallelJob), "a number from 1 to %d", MaxParallelRuns))
		}
		c.NumberParallelJob = 1
	}
	c.BackoffLimit = inRangeOrDefault(c.BackoffLimit, "BackoffLimit", MaxBackoffLimit, 1 /* default */, report)
	c.TtlSecondsAfterFinished = inRangeOrDefault(c.TtlSecondsAfterFinished, "TtlSecondsAfterFinished",
		MaxTTLSeconds, 60 /* default */, report)
	if c.ActiveDeadlineSeconds != nil {
		if err := checkDeadline(*c.ActiveDeadlineSeconds); err != nil {
			report(err)
			c.ActiveDeadlineSeconds = nil
		}
	}
	if c.RestartPolicy != RestartNever && c.RestartPolicy != RestartOnFailure {
		if c.RestartPolicy != "" {
			report(invalidField("RestartPolicy", string(c.RestartPolicy), "Never or OnFailure"))
		}
		c.RestartPolicy = RestartNever
	}
	if c.Resources != nil {
		if err := c.Resources.validate(); err != nil {
			report(err)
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
			report(fmt.Errorf("schedule %d of Schedules never runs: %w", i, err))
			continue
		}
		c.Schedules = append(c.Schedules, schedule)
	}
	return c, errs
}

// inRangeOrDefault returns n if it is between 0 and limit, and otherwise defaultValue. A value that is set
// but out of range is passed to report as an error.
func inRangeOrDefault(n *int, field string, limit, defaultValue int, report func(error)) *int {
	if n != nil {
		if *n >= 0 && *n <= limit {
			return n
		}
		report(invalidField(field, fmt.Sprint(*n), "a number from 0 to %d", limit))
	}
	return &defaultValue
}

// trimNames trims whitespace from each item and drops empty ones.
func trimNames(list []string) []string {
	var trimmed []string
	for _, item := range list {
		item = strings.TrimSpace(item)
		if item != "" {
			trimmed = append(trimmed, item)
		}
	}
	return trimmed
}

// Configurations maps lower-case job names to their configurations.
type Configurations map[string]Configuration

// ParseConfigurations parses the value of the setting SlimFaas__JobsConfiguration, and fills in each job's
// defaults. It returns an error, which names the job, for each invalid name or setting.
func ParseConfigurations(text string) (Configurations, []error) {
	var document struct {
		Configurations map[string]Configuration `json:"Configurations"`
		Schedules      map[string][]Schedule    `json:"Schedules"`
	}
	if strings.TrimSpace(text) == "" {
		return Configurations{}, nil
	}
	if err := decodeJSON([]byte(durationsToSeconds(text)), &document); err != nil {
		return Configurations{}, []error{err}
	}
	configurations := Configurations{}
	var errs []error
	for _, rawName := range slices.Sorted(maps.Keys(document.Configurations)) {
		name, err := ParseName(rawName)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		configurations[name] = document.Configurations[rawName]
	}
	for _, rawName := range slices.Sorted(maps.Keys(document.Schedules)) {
		name := strings.ToLower(rawName)
		configuration, ok := configurations[name]
		if !ok {
			errs = append(errs, fmt.Errorf("schedules of %q: no job with this name is configured", abbreviate(rawName)))
			continue
		}
		configuration.Schedules = append(configuration.Schedules, document.Schedules[rawName]...)
		configurations[name] = configuration
	}
	for name, configuration := range configurations {
		completed, validationErrs := configuration.Complete()
		configurations[name] = completed
		for _, err := range validationErrs {
			errs = append(errs, fmt.Errorf("job %s: %w", name, err))
		}
	}
	return configurations, errs
}

// decodeJSON decodes exactly one JSON value. A type mismatch is returned as a *FieldError.
func decodeJSON(text []byte, target any) error {
	decoder := json.NewDecoder(strings.NewReader(string(text)))
	err := decoder.Decode(target)
	if err == nil {
		_, err = decoder.Token()
		if errors.Is(err, io.EOF) {
			return nil
		}
		return fmt.Errorf("parsing JSON: unexpected data after the value at byte %d", decoder.InputOffset())
	}
	var typeErr *json.UnmarshalTypeError
	if errors.As(err, &typeErr) && typeErr.Field != "" {
		return invalidField(typeErr.Field, typeErr.Value, "%s", jsonTypeName(typeErr.Type.Kind().String()))
	}
	return fmt.Errorf("parsing JSON: %w", err)
}

// jsonTypeName describes the JSON type that corresponds to the name of a reflect.Kind.
func jsonTypeName(kind string) string {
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
