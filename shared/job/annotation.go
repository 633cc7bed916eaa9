package job

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Annotations that define a job on a Kubernetes CronJob, a container or an entry of the local manifest. Names
// are case-sensitive. AnnotationJob, set to "true", declares the job; each of the others sets the
// corresponding field of Configuration.
const (
	AnnotationJob               = "SlimFaas/Job"
	AnnotationImagesWhitelist   = "SlimFaas/JobImagesWhitelist"
	AnnotationVisibility        = "SlimFaas/DefaultVisibility"
	AnnotationNumberParallelJob = "SlimFaas/NumberParallelJob"
	AnnotationDependsOn         = "SlimFaas/DependsOn"
	AnnotationSchedules         = "SlimFaas/Schedules"
	AnnotationCallbackFunction  = "SlimFaas/JobCallbackFunction"
	AnnotationBackoffLimit      = "SlimFaas/BackoffLimit"
	AnnotationActiveDeadline    = "SlimFaas/ActiveDeadlineSeconds"
)

// IsJob reports whether the annotations declare a job.
func IsJob(annotations map[string]string) bool {
	isJob, _ := userinput.Bool(annotations[AnnotationJob])
	return isJob
}

// WithAnnotations applies annotations to c, fills in defaults and returns the result. c supplies what
// annotations cannot express (image, environment, resources, retries), and a deadline that an annotation may
// override. Invalid annotations are returned as errors and otherwise treated as absent.
func (c Configuration) WithAnnotations(annotations map[string]string) (Configuration, []error) {
	var errs []error
	// As in SlimFaas for .NET, the whitelist defaults to the job's own image.
	images := cmp.Or(annotations[AnnotationImagesWhitelist], c.Image)
	c.ImagesWhitelist = userinput.SplitList(images, nil /* isSingleItem */)
	c.DependsOn = userinput.SplitList(annotations[AnnotationDependsOn], nil /* isSingleItem */)
	c.Visibility = Visibility(strings.TrimSpace(annotations[AnnotationVisibility]))
	c.JobCallbackFunction = strings.TrimSpace(annotations[AnnotationCallbackFunction])
	if text, ok := annotations[AnnotationNumberParallelJob]; ok {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			errs = append(errs, invalidField(AnnotationNumberParallelJob, text, "a number from 1 to %d", MaxParallelRuns))
		}
		c.NumberParallelJob = n
	}
	if text, ok := annotations[AnnotationBackoffLimit]; ok {
		if n, err := strconv.Atoi(strings.TrimSpace(text)); err != nil {
			errs = append(errs, invalidField(AnnotationBackoffLimit, text, "a number from 0 to %d", MaxBackoffLimit))
		} else {
			c.BackoffLimit = &n
		}
	}
	if text, ok := annotations[AnnotationActiveDeadline]; ok {
		n, valid := userinput.ParseDurationInUnits(text, time.Second)
		if !valid || checkDeadline(n) != nil {
			errs = append(errs, invalidField(AnnotationActiveDeadline, text, validDeadlineFormat, MaxActiveDeadlineSeconds))
		} else {
			c.ActiveDeadlineSeconds = &n
		}
	}
	if text := annotations[AnnotationSchedules]; strings.TrimSpace(text) != "" {
		// Schedules are parsed one by one, so that an invalid one does not discard the others.
		var rawSchedules []json.RawMessage
		if err := decodeJSON([]byte(durationsToSeconds(text)), &rawSchedules); err != nil {
			err = fmt.Errorf("%s: %w", AnnotationSchedules, err)
			if !strings.HasPrefix(strings.TrimSpace(text), "[") {
				err = invalidField(AnnotationSchedules, text, `a JSON array of schedules, as in [{"Schedule":"0 8 * * *"}]`)
			}
			errs = append(errs, err)
		}
		for i, raw := range rawSchedules {
			schedule, err := ParseSchedule(raw)
			if err != nil {
				errs = append(errs, fmt.Errorf("%s[%d]: %w", AnnotationSchedules, i, err))
				continue
			}
			if err := checkScheduleFields(raw); err != nil { // nobody reads a response here, so the schedule still runs
				errs = append(errs, fmt.Errorf("%s[%d]: %w", AnnotationSchedules, i, err))
			}
			c.Schedules = append(c.Schedules, schedule)
		}
	}
	withDefaults, validationErrs := c.Complete()
	return withDefaults, append(errs, validationErrs...)
}
