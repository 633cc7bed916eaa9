package job

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/typed"
)

// Annotations of whatever a job is made from: a CronJob of Kubernetes, a container, a job of the local manifest. Names are case-sensitive.
const (
	AnnotationJob               = "SlimFaas/Job"
	AnnotationImagesWhitelist   = "SlimFaas/JobImagesWhitelist"
	AnnotationVisibility        = "SlimFaas/DefaultVisibility"
	AnnotationNumberParallelJob = "SlimFaas/NumberParallelJob"
	AnnotationDependsOn         = "SlimFaas/DependsOn"
	AnnotationSchedules         = "SlimFaas/Schedules"
	AnnotationCallbackFunction  = "SlimFaas/JobCallbackFunction"
	AnnotationActiveDeadline    = "SlimFaas/ActiveDeadlineSeconds"
)

// Annotated says whether annotations make a job of what carries them.
func Annotated(annotations map[string]string) bool {
	is, _ := typed.Truth(annotations[AnnotationJob])
	return is
}

// With is the configuration with what the annotations say, complete. base has what does not stand in annotations:
// image, environment, resources, retries; and a deadline, which an annotation replaces. The errors say what could not
// be used; it is as if it were absent.
func (c Configuration) With(annotations map[string]string) (Configuration, []error) {
	var faults []error
	c.ImagesWhitelist = typed.List(cmp.Or(annotations[AnnotationImagesWhitelist], c.Image), nil) // without one, the original lists the job's own image
	c.DependsOn = typed.List(annotations[AnnotationDependsOn], nil)
	c.Visibility = Visibility(strings.TrimSpace(annotations[AnnotationVisibility]))
	c.JobCallbackFunction = strings.TrimSpace(annotations[AnnotationCallbackFunction])
	if text, ok := annotations[AnnotationNumberParallelJob]; ok {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			faults = append(faults, wrong(AnnotationNumberParallelJob, text, "a number from 1 to %d", MaxParallel))
		}
		c.NumberParallelJob = n
	}
	if text, ok := annotations[AnnotationActiveDeadline]; ok {
		n, valid := typed.WholeUnits(text, time.Second)
		if !valid || checkDeadline(n) != nil {
			faults = append(faults, wrong(AnnotationActiveDeadline, text, wantDeadline, MaxActiveDeadline))
		} else {
			c.ActiveDeadlineSeconds = &n
		}
	}
	if text := annotations[AnnotationSchedules]; strings.TrimSpace(text) != "" {
		// One schedule that cannot be read costs only itself.
		var written []json.RawMessage
		if err := decode([]byte(timesToSeconds(text)), &written); err != nil {
			err = fmt.Errorf("%s: %w", AnnotationSchedules, err)
			if !strings.HasPrefix(strings.TrimSpace(text), "[") {
				err = wrong(AnnotationSchedules, text, `a JSON array of schedules, as in [{"Schedule":"0 8 * * *"}]`)
			}
			faults = append(faults, err)
		}
		for i, one := range written {
			schedule, err := ParseSchedule(one)
			if err != nil {
				faults = append(faults, fmt.Errorf("%s[%d]: %w", AnnotationSchedules, i, err))
				continue
			}
			c.Schedules = append(c.Schedules, schedule)
		}
	}
	complete, more := c.Complete()
	return complete, append(faults, more...)
}
