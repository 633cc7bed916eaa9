package job

import (
	"fmt"
	"time"
)

// ReasonDeadlineExceeded is the failure reason of a run that exceeded its deadline.
const ReasonDeadlineExceeded = "it ran longer than ActiveDeadlineSeconds allows"

// validDeadlineFormat is the format string with which error messages describe a valid deadline.
const validDeadlineFormat = "whole seconds from 1 to %d"

func checkDeadline(seconds int) error {
	if seconds < 1 || seconds > MaxActiveDeadlineSeconds {
		return invalidField("ActiveDeadlineSeconds", fmt.Sprint(seconds), validDeadlineFormat, MaxActiveDeadlineSeconds)
	}
	return nil
}

// requestedDeadline validates the deadline of a run request and returns it, or 0 if the request sets none.
// Only a ConfigurationOwner, that is, a schedule in the job's own configuration, may exceed the configured
// deadline.
func (c Configuration) requestedDeadline(requested *int, caller Caller) (seconds int, err error) {
	if requested == nil {
		return 0, nil
	}
	if err := checkDeadline(*requested); err != nil {
		return 0, err
	}
	if limit := c.ActiveDeadlineSeconds; limit != nil && *requested > *limit && caller != ConfigurationOwner {
		return 0, invalidField("ActiveDeadlineSeconds", fmt.Sprint(*requested),
			"at most %d, the limit in the job's configuration", *limit)
	}
	return *requested, nil
}

// Deadline returns the time limit of a run: its own, or else the configured one. Zero means no limit.
func (c Configuration) Deadline(run Run) time.Duration {
	seconds := run.ActiveDeadlineSeconds
	if seconds == 0 && c.ActiveDeadlineSeconds != nil {
		seconds = *c.ActiveDeadlineSeconds
	}
	return time.Duration(seconds) * time.Second
}
