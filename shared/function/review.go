package function

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/cron"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// Review checks annotations before they are deployed. Its problems include the invalid values that a running function
// only warns of. Its warnings include valid settings with a surprising effect, which only it reports.
func Review(name string, annotations map[string]string) (Problems, []string) {
	spec, diag := diagnose(name, annotations)
	a := annotationSet{annotations, diag}
	a.adviseOnRetries(spec.Configuration.DefaultAsync)
	a.adviseOnNoWakePaths(&spec)
	a.adviseOnAsyncLimit(&spec)
	for _, call := range spec.ScheduledCalls {
		if advice := cron.Advice(call.Schedule); advice != "" {
			diag.addAdvice("%s: %s", AnnotationSchedules, advice)
		}
	}
	if spec.isKeptAwakeByScheduledCalls() {
		diag.addAdvice("%s calls the function again within its idle timeout of %s, so it never sleeps; lower %s, call it "+
			`less often, or set %s: "1"`, AnnotationSchedules,
			userinput.FormatDuration(time.Duration(spec.TimeoutSecondBeforeSetReplicasMin)*time.Second),
			a.idleTimeoutKey(), AnnotationReplicasMin)
	}
	return slices.Concat(diag.allProblems(), diag.tolerated), slices.Concat(diag.warnings, diag.advice)
}

// adviseOnRetries warns of lists that only repeat their defaults, which looks harmless. See HasCustomRetries.
func (a annotationSet) adviseOnRetries(c RetryConfiguration) {
	defaults := defaultRetries()
	if !slices.Equal(c.TimeoutRetries, defaults.TimeoutRetries) {
		return
	}
	const format = "%s.DefaultAsync.%s repeats the default, but writing it makes a 503 use up a retry, so calls to a " +
		"busy function fail permanently after 14s; remove the field, or set longer TimeoutRetries"
	if c.OwnTimeouts {
		a.diag.addAdvice(format, AnnotationConfiguration, "TimeoutRetries")
	}
	if c.OwnStatuses && slices.Equal(slices.Sorted(slices.Values(c.HttpStatusRetries)), defaults.HttpStatusRetries) {
		a.diag.addAdvice(format, AnnotationConfiguration, "HttpStatusRetries")
	}
}

// adviseOnNoWakePaths warns of prefixes that end in the middle of a segment. A file name hardly begins another path.
func (a annotationSet) adviseOnNoWakePaths(spec *Specification) {
	for _, entry := range spec.NoWakePaths {
		_, prefix := cutRequestKind(entry)
		if prefix == "" || strings.HasSuffix(prefix, "/") || path.Ext(prefix) != "" || spec.NoWakePathStatuses[entry] != 0 {
			continue
		}
		a.diag.addAdvice("%s: /%s is a prefix that also matches /%[2]s-other; to match whole segments, add the status "+
			"for a sleeping function, =503 or =200", AnnotationNoWakePaths, abbreviate(prefix))
	}
}

// adviseOnAsyncLimit warns if a function scales by its queue, while the default limit leaves a replica without work.
func (a annotationSet) adviseOnAsyncLimit(spec *Specification) {
	scale := spec.Scale
	if _, isSet := a.text(AnnotationNumberParallelRequest); isSet || scale == nil {
		return
	}
	scalesByQueue := (scale.Target != nil && scale.Target.QueueSeconds > 0) ||
		slices.ContainsFunc(scale.Triggers, func(t Trigger) bool {
			return strings.Contains(t.Query, "slimfaas_function_queue_")
		})
	usefulReplicas := (spec.NumberParallelRequest-1)/spec.NumberParallelRequestPerPod + 1
	if scalesByQueue && (scale.ReplicaMax == nil || *scale.ReplicaMax > usefulReplicas) {
		a.diag.addAdvice("%s is not set, so all replicas together run only %d async calls at once, however many %s adds; "+
			"set it to ReplicaMax times %d", AnnotationNumberParallelRequest, spec.NumberParallelRequest, AnnotationScale,
			spec.NumberParallelRequestPerPod)
	}
}

// isKeptAwakeByScheduledCalls reports whether, over a sample of five weeks, no gap between the scheduled calls exceeds
// the idle timeout.
func (s *Specification) isKeptAwakeByScheduledCalls() bool {
	if len(s.ScheduledCalls) == 0 || s.ReplicasMin > 0 {
		return false
	}
	schedules := make([]cron.Schedule, len(s.ScheduledCalls))
	for i, call := range s.ScheduledCalls {
		schedules[i], _ = cron.Parse(call.Schedule, call.TimeZone) // only valid entries are kept
	}
	at := time.Date(2024, time.January, 1, 0, 0, 0, 0, time.UTC)
	for end := at.AddDate(0, 0, 35); at.Before(end); {
		sleepsAt := at.Add(s.IdleTimeout(at))
		i := slices.IndexFunc(schedules, func(times cron.Schedule) bool {
			next := times.Next(at)
			return !next.IsZero() && !next.After(sleepsAt)
		})
		if i < 0 {
			return false
		}
		at = schedules[i].Next(at)
	}
	return true
}
