package job

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Request is what a caller asks of one run; what is absent comes from the configuration.
type Request struct {
	Args                    []string      `json:"Args"`
	Image                   string        `json:"Image"`
	BackoffLimit            *int          `json:"BackoffLimit,omitempty"`
	TtlSecondsAfterFinished *int          `json:"TtlSecondsAfterFinished,omitempty"`
	RestartPolicy           RestartPolicy `json:"RestartPolicy,omitempty"`
	ActiveDeadlineSeconds   *int          `json:"ActiveDeadlineSeconds,omitempty"` // ours
	Resources               *Resources    `json:"Resources,omitempty"`
	Environments            []Variable    `json:"Environments,omitempty"`
	DependsOn               []string      `json:"DependsOn,omitempty"`
}

// Run is what a checked request asks for. It travels as JSON. Whoever runs it adds the rest from the configuration of that moment, with
// Configuration.Fill: so no value of a variable has to be stored or sent around.
type Run struct {
	Args                    []string      `json:"Args,omitempty"`
	Image                   string        `json:"Image,omitempty"`         // empty: the configuration's
	BackoffLimit            int           `json:"BackoffLimit"`            // how often it is tried again
	TtlSecondsAfterFinished int           `json:"TtlSecondsAfterFinished"` // how long what is left of it stays
	RestartPolicy           RestartPolicy `json:"RestartPolicy"`
	ActiveDeadlineSeconds   int           `json:"ActiveDeadlineSeconds,omitempty"` // 0: the configuration's
	Resources               *Resources    `json:"Resources,omitempty"`             // nil: the configuration's
	Environments            []Variable    `json:"Environments,omitempty"`          // in place of the configuration's of the same name, or beside them
	DependsOn               []string      `json:"DependsOn,omitempty"`
}

// Caller says what a request may change.
type Caller int

// Kinds of Caller.
const (
	// Outside may give arguments, choose an image of the whitelist, and set plain variables that the configuration has: another variable
	// (NODE_OPTIONS, LD_PRELOAD) would be code.
	Outside Caller = iota
	// Internal callers may add plain variables and dependencies, too.
	Internal
	// Owner is the configuration itself, with its schedules: they may name any image, Secret and ConfigMap.
	Owner
)

// ErrPrivate is the answer to an outside caller: to it, a private job does not exist.
var ErrPrivate = errors.New("no such job")

// ParseRequest reads the body of a request. An error names the field.
func ParseRequest(body []byte) (Request, error) {
	var request *Request
	if err := decode(body, &request); err != nil {
		return Request{}, err
	}
	if request == nil {
		return Request{}, errors.New("the body is null: expected a JSON object, such as {\"Args\":[\"42\"]}")
	}
	return *request, nil
}

// Run is the run that a request makes of a complete configuration. A request gets nothing that its configuration does not give: a value
// beyond that is a *FieldError, but for resources, which are cut to the configuration's.
func (c Configuration) Run(request Request, caller Caller) (Run, error) {
	if c.Visibility == Private && caller == Outside {
		return Run{}, ErrPrivate
	}
	run := Run{
		Args: request.Args, BackoffLimit: *c.BackoffLimit, TtlSecondsAfterFinished: *c.TtlSecondsAfterFinished,
		RestartPolicy: c.RestartPolicy, DependsOn: c.DependsOn,
	}
	for i, arg := range run.Args {
		if strings.ContainsRune(arg, 0) {
			return Run{}, wrong(fmt.Sprintf("Args[%d]", i), arg, "text without a NUL character")
		}
	}
	if request.Image != "" {
		if caller != Owner && !c.allows(request.Image) {
			return Run{}, wrong("Image", request.Image, "the image of the job's configuration, or one of its ImagesWhitelist")
		}
		run.Image = request.Image
	}
	if n := request.BackoffLimit; n != nil {
		if *n < 0 || *n > MaxBackoffLimit {
			return Run{}, wrong("BackoffLimit", fmt.Sprint(*n), "a number from 0 to %d", MaxBackoffLimit)
		}
		run.BackoffLimit = *n
	}
	if n := request.TtlSecondsAfterFinished; n != nil {
		if *n < 0 || *n > MaxTTL {
			return Run{}, wrong("TtlSecondsAfterFinished", fmt.Sprint(*n), "seconds from 0 to %d", MaxTTL)
		}
		run.TtlSecondsAfterFinished = *n
	}
	switch request.RestartPolicy {
	case "":
	case RestartNever, RestartOnFailure:
		run.RestartPolicy = request.RestartPolicy
	default:
		return Run{}, wrong("RestartPolicy", string(request.RestartPolicy), "Never or OnFailure")
	}
	deadline, err := c.deadline(request.ActiveDeadlineSeconds, caller)
	if err != nil {
		return Run{}, err
	}
	run.ActiveDeadlineSeconds = deadline
	if request.Resources != nil {
		if err := request.Resources.check(); err != nil {
			return Run{}, err
		}
		run.Resources = c.Resources.cut(request.Resources)
	}
	if request.DependsOn != nil {
		run.DependsOn = names(request.DependsOn)
		for _, function := range run.DependsOn {
			if caller == Outside && !slices.Contains(c.DependsOn, function) {
				return Run{}, wrong("DependsOn", function, "functions that the job's configuration depends on")
			}
		}
	}
	run.Environments = request.Environments
	return run, c.checkEnvironment(request.Environments, caller)
}

// Fill is the run with all that the configuration gives it.
func (c Configuration) Fill(run Run) Run {
	if run.Image == "" {
		run.Image = c.Image
	}
	if run.Resources == nil {
		run.Resources = c.Resources
	}
	variables := slices.Clone(c.Environments)
	for _, variable := range run.Environments {
		if at := slices.IndexFunc(variables, func(v Variable) bool { return v.Name == variable.Name }); at >= 0 {
			variables[at] = variable
		} else {
			variables = append(variables, variable)
		}
	}
	run.Environments = variables
	return run
}

func (c Configuration) checkEnvironment(asked []Variable, caller Caller) error {
	for i, variable := range asked {
		field := fmt.Sprintf("Environments[%d]", i)
		if !variableName.MatchString(variable.Name) {
			return wrong(field+".Name", variable.Name, "letters, digits, _, - and ., not beginning with a digit")
		}
		if strings.ContainsRune(variable.Value, 0) {
			return wrong(field+".Value", variable.Value, "text without a NUL character")
		}
		switch {
		case variable.sources() > 1:
			return wrong(field, variable.Name, "one of Value, SecretRef, ConfigMapRef, FieldRef and ResourceFieldRef")
		case caller != Owner && !variable.plain() && !c.names(variable):
			return wrong(field, variable.Name, "a plain value, or a Secret or ConfigMap that the job's configuration names")
		case caller == Outside && !slices.ContainsFunc(c.Environments, func(own Variable) bool { return own.Name == variable.Name && own.plain() }):
			return wrong(field+".Name", variable.Name, "a plain variable that the job's configuration has")
		}
	}
	return nil
}

var variableName = regexp.MustCompile(`^[A-Za-z_.-][A-Za-z0-9_.-]{0,252}$`)

// names says whether the configuration itself refers to what a variable refers to. A field of the pod is no secret.
func (c Configuration) names(variable Variable) bool {
	return slices.ContainsFunc(c.Environments, func(own Variable) bool {
		switch {
		case variable.SecretRef != nil:
			return own.SecretRef != nil && own.SecretRef.Name == variable.SecretRef.Name
		case variable.ConfigMapRef != nil:
			return own.ConfigMapRef != nil && own.ConfigMapRef.Name == variable.ConfigMapRef.Name
		}
		return false
	}) || variable.SecretRef == nil && variable.ConfigMapRef == nil
}

// Allows says whether a run may have the image: a request may name it, or a schedule of the configuration does.
func (c Configuration) Allows(image string) bool {
	return c.allows(image) || slices.ContainsFunc(c.Schedules, func(s Schedule) bool { return s.Image == image })
}

// allows says whether a request may name the image.
func (c Configuration) allows(image string) bool {
	return image == c.Image || slices.ContainsFunc(c.ImagesWhitelist, func(pattern string) bool { return matches(pattern, image) })
}

// matches says whether a text fits a pattern in which `*` stands for any text, slashes included.
func matches(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == text
	}
	text, ok := strings.CutPrefix(text, parts[0])
	if !ok {
		return false
	}
	for _, part := range parts[1 : len(parts)-1] {
		at := strings.Index(text, part)
		if at < 0 {
			return false
		}
		text = text[at+len(part):]
	}
	return strings.HasSuffix(text, parts[len(parts)-1])
}
