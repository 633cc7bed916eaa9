package wire

import "encoding/json"

// The job routes of the agent API, which is served by the process that runs replicas and jobs on one machine. A job's
// configuration comes from the manifest or from container labels. The scaler starts runs by job name, and watches for
// their results.
const (
	LocalPathRuns      = "/v1/runs"               // GET → stream of LocalEvent; POST LocalRunStart → LocalRun
	LocalPathRun       = "/v1/runs/{name}"        // DELETE ?epoch=n stops the run if necessary, and deletes it
	LocalPathRunOutput = "/v1/runs/{name}/output" // GET ?tail=n&follow=true → the last n lines, then new output
)

// Types of LocalEvent in a watch of runs, in addition to LocalEventSynced and LocalEventPing.
const (
	LocalEventJob        = "job"        // Job holds the complete new configuration
	LocalEventJobDeleted = "jobDeleted" // the job in Name was removed
	LocalEventRun        = "run"        // Run holds the complete new state
	LocalEventRunDeleted = "runDeleted" // the run in Name was removed
)

// LocalJob is a job that the agent can run.
type LocalJob struct {
	Name          string          `json:"name"`
	Namespace     string          `json:"namespace"`
	Configuration json.RawMessage `json:"configuration"`      // a complete job.Configuration
	Problems      []string        `json:"problems,omitempty"` // invalid settings; the job can still run
	// ClaimedName is the name of another project's job that is gone. This job takes it if a LocalClaim grants that.
	ClaimedName string `json:"claimedName,omitempty"`
	// IsIgnored means that the job cannot run, and has no Configuration. Problems says why.
	IsIgnored bool `json:"ignored,omitempty"`
}

// States of a LocalRun.
const (
	LocalRunPending   = "pending"  // about to start
	LocalRunRunning   = "running"  // its process or container is running
	LocalRunRetrying  = "retrying" // failed and waiting for a retry
	LocalRunSucceeded = "succeeded"
	LocalRunFailed    = "failed"
)

// LocalRunStart is the body of a request to start a run. If a run with that name exists, it is returned
// unchanged. Epoch is the leading scaler's term; the response is 412 if it is lower than one that the agent
// has seen.
type LocalRunStart struct {
	Name  string `json:"name"` // the run's name
	Job   string `json:"job"`
	ID    string `json:"id,omitempty"` // the run's ID in the queue, used for labels
	Epoch uint64 `json:"epoch"`
	// Run is the specification of what to execute: the arguments, image, variables and limits, as a JSON
	// job.Run.
	Run json.RawMessage `json:"run"`
	// PriorAttempts is how many attempts the run had before it was interrupted. LocalRun.Attempts includes them, and
	// the BackoffLimit in Run is already lower by as many.
	PriorAttempts int `json:"priorAttempts,omitempty"`
}

// LocalRun is the current state of one run.
type LocalRun struct {
	Name     string `json:"name"`
	ID       string `json:"id,omitempty"` // the run's ID in the queue, from LocalRunStart.ID
	Job      string `json:"job"`
	State    string `json:"state"`
	Attempts int    `json:"attempts"`         // attempts started so far
	Detail   string `json:"detail,omitempty"` // tells users why it failed or what it is waiting for
	ExitCode int    `json:"exitCode"`         // of the last finished attempt; 128+n if killed by signal n
	// Interrupted means that the run has failed because it was stopped. The scaler starts it again if it has a retry.
	Interrupted bool `json:"interrupted,omitempty"`
	// NoImage is set if the run's image is currently unavailable. Detail has the reason.
	NoImage bool   `json:"noImage,omitempty"`
	Host    string `json:"host,omitempty"` // its address while it runs; empty if it has none of its own
	// Addresses is like LocalReplica.Addresses.
	Addresses string `json:"addresses,omitempty"`
	// Arriving means that the run's network address is pending; it is not a run state. The run may already
	// send requests from that address before Host reports it.
	Arriving bool `json:"arriving,omitempty"`
	// StartedUnixMs is when the first attempt started, and EndedUnixMs is when the last one ended. Each is 0
	// until then.
	StartedUnixMs int64 `json:"startedUnixMs,omitempty"`
	EndedUnixMs   int64 `json:"endedUnixMs,omitempty"`
	// Output is the end of what the run printed, at most MaxLocalRunOutputBytes, once it has ended.
	Output string `json:"output,omitempty"`
}

// Ended reports whether the last attempt has ended.
func (r LocalRun) Ended() bool { return r.EndedUnixMs > 0 }

// AsInterrupted returns the result of a run that is stopped now. It has failed whatever its exit code is, because many
// programs exit with 0 on SIGTERM.
func (r LocalRun) AsInterrupted(nowUnixMs int64) LocalRun {
	r.State, r.Interrupted, r.EndedUnixMs = LocalRunFailed, true, nowUnixMs
	r.Detail = "it was interrupted, because SlimFaas or its project was stopped"
	r.Host, r.Addresses, r.Arriving = "", "", false
	return r
}

// MaxLocalRunOutputBytes bounds LocalRun.Output, in bytes.
const MaxLocalRunOutputBytes = 8 << 10
