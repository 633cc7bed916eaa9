package statusview

// JobExplanation explains why a job's runs are waiting. It is the JSON response of GET /explain/job/{name}.
type JobExplanation struct {
	Job                 string         `json:"Job"`
	Running             int            `json:"Running"`
	Queued              int            `json:"Queued"` // only the oldest queued runs, as many as the last pass read
	NumberParallelJob   int            `json:"NumberParallelJob"`
	Reason              string         `json:"Reason"` // in one sentence
	DependsOn           []string       `json:"DependsOn"`
	UnreadyDependencies []string       `json:"Awaited"`  // dependencies that are not ready
	Runs                []ExplainedRun `json:"Runs"`     // running, then queued; oldest first
	Problems            []string       `json:"Problems"` // of its configuration
	Leader              string         `json:"Leader"`
}

// ExplainedRun is one run that has not ended.
type ExplainedRun struct {
	ID     string `json:"Id"`
	Name   string `json:"Name"`
	State  string `json:"State"` // Running or Queued
	Reason string `json:"Why"`   // what it waits for, or its status in the orchestrator
}
