package job

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
)

// Request holds a caller's parameters for one run. Absent fields default to the fields of the same name in
// Configuration, where they are described.
type Request struct {
	Args                    []string      `json:"Args"`
	Image                   string        `json:"Image"`
	BackoffLimit            *int          `json:"BackoffLimit,omitempty"`
	TtlSecondsAfterFinished *int          `json:"TtlSecondsAfterFinished,omitempty"`
	RestartPolicy           RestartPolicy `json:"RestartPolicy,omitempty"`
	ActiveDeadlineSeconds   *int          `json:"ActiveDeadlineSeconds,omitempty"` // absent in SlimFaas for .NET
	Resources               *Resources    `json:"Resources,omitempty"`
	Environments            []Variable    `json:"Environments,omitempty"`
	DependsOn               []string      `json:"DependsOn,omitempty" ref:"SlimFaas/Schedules"`
}

// Run specifies one execution of a job. NewRun makes it from a Request, and it is then stored and passed as
// JSON to the process that executes it.
//
// Until that process calls Configuration.ApplyToRun, Image, Resources and Environments hold only the caller's
// overrides. The configured values, which may be secret, are therefore never stored or transmitted with the
// run.
type Run struct {
	Args                    []string      `json:"Args,omitempty"`
	Image                   string        `json:"Image,omitempty"`         // empty selects the configured image
	BackoffLimit            int           `json:"BackoffLimit"`            // number of retries
	TtlSecondsAfterFinished int           `json:"TtlSecondsAfterFinished"` // how long its pod or container is kept
	RestartPolicy           RestartPolicy `json:"RestartPolicy"`
	ActiveDeadlineSeconds   int           `json:"ActiveDeadlineSeconds,omitempty"` // 0 selects the configured deadline
	Resources               *Resources    `json:"Resources,omitempty"`             // nil selects the configured resources
	// Environments override or extend the configured environment variables.
	Environments []Variable `json:"Environments,omitempty"`
	DependsOn    []string   `json:"DependsOn,omitempty"`
}

// Caller is the privilege level of a request, which determines what it may override.
type Caller int

// Kinds of Caller.
const (
	// AnonymousCaller may choose a whitelisted image, and pass arguments unless they could choose the program.
	AnonymousCaller Caller = iota
	// KeyHolder is an external caller with an API key, who may also override literal variables that the configuration
	// defines. Other variables, such as NODE_OPTIONS or LD_PRELOAD, could inject code.
	KeyHolder
	// InternalCaller may pass any arguments, and add literal variables and dependencies.
	InternalCaller
	// ConfigurationOwner is the level of the schedules that are part of the job's configuration. They may
	// name any image, Secret and ConfigMap.
	ConfigurationOwner
)

// IsExternal reports whether the caller may use only public jobs.
func (c Caller) IsExternal() bool { return c < InternalCaller }

// ErrPrivate is returned to an external caller of a private job. Its text does not reveal that the job
// exists.
var ErrPrivate = errors.New("no such job")

// ParseRequest reads the body of a request. An error names the field.
func ParseRequest(body []byte) (Request, error) {
	var request *Request
	if err := decodeJSON(body, &request); err != nil {
		return Request{}, err
	}
	if request == nil {
		return Request{}, errors.New("the body is null: expected a JSON object, such as {\"Args\":[\"42\"]}")
	}
	return *request, nil
}

// NewRun validates a request against c, whose defaults must have been filled in by Complete, and returns the
// resulting run. A value that c does not permit causes a *FieldError, except that resources are capped at the
// configured ones.
func (c Configuration) NewRun(request Request, caller Caller) (Run, error) {
	if c.Visibility == Private && caller.IsExternal() {
		return Run{}, ErrPrivate
	}
	run := Run{
		Args:                    request.Args,
		BackoffLimit:            *c.BackoffLimit,
		TtlSecondsAfterFinished: *c.TtlSecondsAfterFinished,
		RestartPolicy:           c.RestartPolicy,
		DependsOn:               c.DependsOn,
	}
	if err := c.checkProgramChoice(request, caller); err != nil {
		return Run{}, err
	}
	for i, arg := range run.Args {
		if strings.ContainsRune(arg, 0) {
			return Run{}, invalidField(fmt.Sprintf("Args[%d]", i), arg, "a string without NUL characters")
		}
	}
	if request.Image != "" {
		if caller != ConfigurationOwner && !c.isOwnOrWhitelistedImage(request.Image) {
			return Run{}, invalidField("Image", request.Image,
				"the image of the job's configuration, or one of its ImagesWhitelist")
		}
		run.Image = request.Image
	}
	if n := request.BackoffLimit; n != nil {
		if *n < 0 || *n > MaxBackoffLimit {
			return Run{}, invalidField("BackoffLimit", fmt.Sprint(*n), "a number from 0 to %d", MaxBackoffLimit)
		}
		run.BackoffLimit = *n
	}
	if n := request.TtlSecondsAfterFinished; n != nil {
		if *n < 0 || *n > MaxTTLSeconds {
			return Run{}, invalidField("TtlSecondsAfterFinished", fmt.Sprint(*n), "seconds from 0 to %d", MaxTTLSeconds)
		}
		run.TtlSecondsAfterFinished = *n
	}
	switch request.RestartPolicy {
	case "":
	case RestartNever, RestartOnFailure:
		run.RestartPolicy = request.RestartPolicy
	default:
		return Run{}, invalidField("RestartPolicy", string(request.RestartPolicy), "Never or OnFailure")
	}
	deadline, err := c.requestedDeadline(request.ActiveDeadlineSeconds, caller)
	if err != nil {
		return Run{}, err
	}
	run.ActiveDeadlineSeconds = deadline
	if request.Resources != nil {
		if err := request.Resources.validate(); err != nil {
			return Run{}, err
		}
		run.Resources = c.Resources.clampRequested(request.Resources)
	}
	if request.DependsOn != nil {
		run.DependsOn = trimNames(request.DependsOn)
		for _, function := range run.DependsOn {
			if caller.IsExternal() && !slices.Contains(c.DependsOn, function) {
				return Run{}, invalidField("DependsOn", function, "functions that the job's configuration depends on")
			}
		}
	}
	run.Environments = request.Environments
	return run, c.checkEnvironment(request.Environments, caller)
}

// checkProgramChoice refuses an external caller's arguments if they would choose the program, and an anonymous caller's
// also if they could.
func (c Configuration) checkProgramChoice(request Request, caller Caller) error {
	if len(request.Args) == 0 || !caller.IsExternal() {
		return nil
	}
	args := strings.Join(request.Args, " ")
	if c.ArgsChooseProgram {
		return invalidField("Args", args, "none from an external caller, because they would choose the program that "+
			"this job runs; its owner can %s", c.Source.programRemedy())
	}
	if caller == KeyHolder {
		return nil
	}
	const expected = "none from a caller without an API key, because they could choose the program that this job runs; "
	if c.Entrypoint == EntrypointUnknown {
		return invalidField("Args", args, expected+"send a key, or its owner can %s", c.Source.programRemedy())
	}
	if c.Entrypoint == EntrypointInspected && request.Image != "" && request.Image != c.Image {
		return invalidField("Args", args, expected+"send a key, or leave out Image")
	}
	return nil
}

// programRemedy says how the owner of a job names its program.
func (s Source) programRemedy() string {
	switch s {
	case SourceCronJob:
		return "put the program into command of the CronJob's first container"
	case SourceContainer:
		return "put the program into entrypoint of its container, without a command if the image has that entrypoint too"
	case SourceKubernetesSetting:
		return "move the job from " + SettingName + " to a CronJob that has the program in command"
	case SourceDockerSetting:
		return "pull or build its image with the program as ENTRYPOINT and no CMD, or move the job from " + SettingName +
			" to a container that has the program in entrypoint"
	}
	return "put the program into command on Kubernetes, or into entrypoint on Docker"
}

// ApplyToRun returns run with the configured image, resources and environment variables added.
func (c Configuration) ApplyToRun(run Run) Run {
	if run.Image == "" {
		run.Image = c.Image
	}
	if run.Resources == nil {
		run.Resources = c.Resources
	}
	variables := slices.Clone(c.Environments)
	for _, variable := range run.Environments {
		if index := slices.IndexFunc(variables, func(v Variable) bool { return v.Name == variable.Name }); index >= 0 {
			variables[index] = variable
		} else {
			variables = append(variables, variable)
		}
	}
	run.Environments = variables
	return run
}

// checkEnvironment returns an error if a requested environment variable is malformed, or caller may not set
// it.
func (c Configuration) checkEnvironment(requested []Variable, caller Caller) error {
	for i, variable := range requested {
		field := fmt.Sprintf("Environments[%d]", i)
		if !variableNamePattern.MatchString(variable.Name) {
			return invalidField(field+".Name", variable.Name, "letters, digits, _, - and ., not beginning with a digit")
		}
		if strings.ContainsRune(variable.Value, 0) {
			return invalidField(field+".Value", variable.Value, "a string without NUL characters")
		}
		switch {
		case caller == AnonymousCaller:
			return invalidField(field+".Name", variable.Name,
				"no variables from a caller without an API key: send a key, or pass the value in Args")
		case variable.countSources() > 1:
			return invalidField(field, variable.Name, "one of Value, SecretRef, ConfigMapRef, FieldRef and ResourceFieldRef")
		case caller != ConfigurationOwner && !variable.isLiteral() && !c.allowsReference(variable):
			return invalidField(field, variable.Name,
				"a plain value, or a Secret or ConfigMap that the job's configuration refers to")
		case caller.IsExternal() && !slices.ContainsFunc(c.Environments, func(configured Variable) bool {
			return configured.Name == variable.Name && configured.isLiteral()
		}):
			return invalidField(field+".Name", variable.Name, "a plain variable that the job's configuration defines")
		}
	}
	return nil
}

var variableNamePattern = lazyregexp.MustCompile(`^[A-Za-z_.-][A-Za-z0-9_.-]{0,252}$`)

// allowsReference reports whether the configuration refers to the same Secret or ConfigMap as variable.
// References to pod fields are not secret and are always permitted.
func (c Configuration) allowsReference(variable Variable) bool {
	if variable.SecretRef == nil && variable.ConfigMapRef == nil {
		return true
	}
	return slices.ContainsFunc(c.Environments, func(configured Variable) bool {
		switch {
		case variable.SecretRef != nil:
			return configured.SecretRef != nil && configured.SecretRef.Name == variable.SecretRef.Name
		case variable.ConfigMapRef != nil:
			return configured.ConfigMapRef != nil && configured.ConfigMapRef.Name == variable.ConfigMapRef.Name
		}
		return false
	})
}

// AllowsImage reports whether an already accepted run may be executed with image: it is the job's own image,
// is whitelisted, or is used by one of the configured schedules. It is too permissive for validating a
// request; use NewRun for that.
func (c Configuration) AllowsImage(image string) bool {
	return c.isOwnOrWhitelistedImage(image) || slices.ContainsFunc(c.Schedules, func(s Schedule) bool {
		return s.Image == image
	})
}

// isOwnOrWhitelistedImage reports whether image is the job's own or matches ImagesWhitelist. These are the
// images that a request may name.
func (c Configuration) isOwnOrWhitelistedImage(image string) bool {
	return image == c.Image || slices.ContainsFunc(c.ImagesWhitelist, func(pattern string) bool {
		return matchWildcard(pattern, image)
	})
}

// matchWildcard reports whether text matches a pattern in which `*` stands for any string, including slashes.
func matchWildcard(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == text
	}
	text, ok := strings.CutPrefix(text, parts[0])
	if !ok {
		return false
	}
	for _, part := range parts[1 : len(parts)-1] {
		index := strings.Index(text, part)
		if index < 0 {
			return false
		}
		text = text[index+len(part):]
	}
	return strings.HasSuffix(text, parts[len(parts)-1])
}
