package statusview

import "github.com/slimfaas/slimfaas/shared/job"

// ListedRun is one item of GET /job/{name}, in the format of SlimFaas for .NET.
type ListedRun struct {
	Name   string `json:"Name"`
	Status string `json:"Status"`
	ID     string `json:"Id"`
	// PositionInQueue counts from 0 for queued runs, and down from -1 for runs that have started. The
	// timestamps are .NET ticks (100 ns since the year 1), and StartTimestamp is -1 for a queued run.
	PositionInQueue  int   `json:"PositionInQueue"`
	InQueueTimestamp int64 `json:"InQueueTimestamp"`
	StartTimestamp   int64 `json:"StartTimestamp"`
	// These are not in SlimFaas for .NET.
	EndTimestamp int64   `json:"EndTimestamp,omitempty"`
	Reason       *string `json:"Reason,omitempty"`
}

// JobStatus is one item of /jobs/status, in the format of SlimFaas for .NET.
type JobStatus struct {
	Name              string         `json:"Name"`
	Visibility        job.Visibility `json:"Visibility"`
	Image             string         `json:"Image"`
	ImagesWhitelist   []string       `json:"ImagesWhitelist"`
	NumberParallelJob int            `json:"NumberParallelJob"`
	Resources         *job.Resources `json:"Resources"`
	DependsOn         []string       `json:"DependsOn"`
	Schedules         []JobSchedule  `json:"Schedules"`
	RunningJobs       []RunningJob   `json:"RunningJobs"`
	QueueLength       uint64         `json:"QueueLength"`
	Problems          []string       `json:"Problems,omitempty"` // not in SlimFaas for .NET
	// LastRun is the newest finished run, and ConsecutiveFailures counts the failed ones since the last success. Both
	// are extensions, for callers that may list the runs.
	LastRun             *job.Status `json:"LastRun,omitempty"`
	ConsecutiveFailures uint32      `json:"ConsecutiveFailures,omitempty"`
	// ScheduleFailure says why one of its schedules is failing. It is an extension for the same callers.
	ScheduleFailure string `json:"ScheduleFailure,omitempty"`
}

// RunningJob is a run that has started. ElementID is the run's ID, and the timestamps are .NET ticks.
type RunningJob struct {
	Name             string `json:"Name"`
	Status           string `json:"Status"`
	ElementID        string `json:"ElementId"`
	InQueueTimestamp int64  `json:"InQueueTimestamp"`
	StartTimestamp   int64  `json:"StartTimestamp"`
}

// JobSchedule is one item of Schedules in /jobs/status, in the format of SlimFaas for .NET.
type JobSchedule struct {
	ID                     string         `json:"Id"`
	Schedule               string         `json:"Schedule"`
	Image                  string         `json:"Image"`
	NextExecutionTimestamp *int64         `json:"NextExecutionTimestamp"` // Unix seconds
	Resources              *job.Resources `json:"Resources"`
	DependsOn              []string       `json:"DependsOn"`
	TimeZone               *string        `json:"TimeZone"`
	Problem                string         `json:"Problem,omitempty"` // not in SlimFaas for .NET
}
