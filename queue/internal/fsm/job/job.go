// Package job implements the pluggable state machine (see fsm.Kind) that stores job runs and the schedules
// that start them. A run is one execution of a job. It is queued, then active (the BEGUN state), then
// finished.
//
// A run takes one of its job's concurrency slots when it becomes active, before any process is started, and
// releases the slot when its end is in the Raft log. A run that is starting, retrying or stopping therefore
// keeps its slot when a leader changes.
//
// Runs are executed by scalers, separate processes that elect a leader of their own. That leader decides
// which runs may begin. Its commands carry its epoch, a number that grows with each new leader, and are
// rejected if a higher epoch has been seen.
//
// A schedule remembers the last due time for which it fired. That time is stored atomically with the run, so
// no due time gets two runs, even across leader changes.
//
// Runs and schedules are ordered by their position, an increasing number.
package job

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// VersionIdempotencyKeys is the first version of this package's commands (see fsm.Kind.Version) in which
// schedules may have an idempotency key.
const VersionIdempotencyKeys = 2

// VersionCallbackAttributes is the first version in which a completion callback may have attributes.
const VersionCallbackAttributes = 3

// VersionNamespaces is the first version in which the configuration may have a wire.JobBinding. Older nodes store it
// unchanged, but would drop it as leaders.
const VersionNamespaces = 4

// VersionKeepFinished is the first version in which a cancellation may leave a finished run alone.
const VersionKeepFinished = 5

// Kind registers the job state machine. Its commands are wire.JobChange messages.
var Kind = fsm.Kind{
	Number:  1,
	Name:    "job",
	Version: VersionKeepFinished,
	New:     func() fsm.KindState { return newState() },
}

// Retention of finished runs and idempotency keys.
const (
	maxFinishedRuns     = 5_000                   // per job
	maxRetentionMs      = 7 * 24 * 60 * 60 * 1000 // older runs are always dropped
	minRetentionMs      = 60 * 1000               // younger runs are kept even beyond maxFinishedRuns
	maxRunsPerCleanup   = 1_000                   // runs dropped by one command
	idempotencyKeyTTLMs = 24 * 60 * 60 * 1000
)

// State holds all jobs, runs and schedules. It must only be read inside raftnode.Node.View.
type State struct {
	runs         map[raftcmd.ID]*wire.JobRun
	jobs         map[string]*Job
	highestEpoch uint64 // the highest scaler epoch seen
	// config is the latest job configuration from a scaler, or nil if there has been none.
	config *wire.JobConfigure

	schedules            []*wire.JobSchedule // sorted by position
	schedulesByID        map[raftcmd.ID]*wire.JobSchedule
	lastSchedulePosition uint64 // highest position ever assigned to a schedule

	lastSubmitIndex uint64 // log index of the entry that last submitted a run
	runsInEntry     uint64 // number of runs submitted by that entry so far
}

// Job holds the runs of one job. Each list is in order of submission.
type Job struct {
	Queued, Active, Finished []*wire.JobRun
	UnfinishedExternal       int // number of unfinished runs from external callers without an API key
	Counts
}

// Counts holds the lifetime totals of a job. Accepted equals Succeeded + Failed + Cancelled plus the queued
// and active runs.
type Counts struct {
	Accepted, Succeeded, Failed, Cancelled uint64
	Scheduled                              uint64 // accepted runs that a schedule started
	Started, TotalWaitMs                   uint64 // runs whose first attempt has begun, and their total wait until then
}

// counterFields returns pointers to the counters, in the order in which they are stored.
func (c *Counts) counterFields() [7]*uint64 {
	return [...]*uint64{&c.Accepted, &c.Succeeded, &c.Failed, &c.Cancelled, &c.Scheduled, &c.Started, &c.TotalWaitMs}
}

// ChangeEvent is the notification that a run has changed. ID is zero if the schedules have changed instead.
type ChangeEvent struct {
	ID       raftcmd.ID
	Finished bool
}

func newState() *State {
	return &State{
		runs:          map[raftcmd.ID]*wire.JobRun{},
		jobs:          map[string]*Job{},
		schedulesByID: map[raftcmd.ID]*wire.JobSchedule{},
	}
}

// Run returns the run with the given ID, or nil. The caller must not modify or retain it.
func (s *State) Run(id raftcmd.ID) *wire.JobRun { return s.runs[id] }

// Config returns the configuration of the jobs that can be run, or nil if no scaler has sent one yet. The
// value is immutable.
func (s *State) Config() *wire.JobConfigure { return s.config }

// Jobs returns all jobs that have ever had a run, by name. The caller must not modify or retain any part of
// the result.
func (s *State) Jobs() map[string]*Job { return s.jobs }

// UnfinishedCount returns the number of queued and active runs.
func (j *Job) UnfinishedCount() int { return len(j.Queued) + len(j.Active) }

// Epoch returns the highest scaler epoch seen.
func (s *State) Epoch() uint64 { return s.highestEpoch }

// EncodeCommand encodes a change as a Raft log command.
func EncodeCommand(c *wire.JobChange) (raftcmd.Command, error) {
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encoding job change: %w", err)
	}
	return raftcmd.KindCommand{Kind: Kind.Number, Body: body}, nil
}

// Apply implements fsm.KindState.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var c wire.JobChange
	if err := proto.Unmarshal(body, &c); err != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the change cannot be read"}
	}
	switch change := c.GetChange().(type) {
	case *wire.JobChange_Submit:
		return s.submitRun(e, change.Submit)
	case *wire.JobChange_Begin:
		return s.beginRun(e, change.Begin)
	case *wire.JobChange_Report:
		return s.applyReport(e, change.Report)
	case *wire.JobChange_Cancel:
		return s.cancelRun(e, change.Cancel)
	case *wire.JobChange_Forget: // garbage collection
		return s.dropExpiredRuns(e)
	case *wire.JobChange_Configure:
		return s.applyConfig(e, change.Configure)
	case *wire.JobChange_Put:
		return s.putSchedules(e, change.Put)
	case *wire.JobChange_Drop:
		return s.dropSchedule(e, change.Drop)
	case *wire.JobChange_Fire:
		return s.fireSchedule(e, change.Fire)
	default:
		return fsm.Result{Code: fsm.Invalid, Detail: "no change of jobs that is known"}
	}
}

func (s *State) submitRun(e *fsm.Entry, c *wire.JobSubmit) fsm.Result {
	if len(c.GetId()) != len(raftcmd.ID{}) || c.GetJob() == "" {
		return fsm.Result{Code: fsm.Invalid, Detail: "a run needs an id of 16 bytes and a job"}
	}
	id := raftcmd.ID(c.GetId())
	if s.runs[id] != nil {
		return fsm.Result{IsDuplicate: true, ID: id}
	}
	isExternal := c.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE
	if c.GetIdempotencyKey() != "" {
		// Runs share the idempotency keys of async calls, under the pseudo function name "job/" + job.
		accept := raftcmd.Accept{
			ID:       id,
			Function: "job/" + c.GetJob(),
			External: isExternal,
			AcceptOptions: raftcmd.AcceptOptions{
				Key:              c.GetIdempotencyKey(),
				KeyExpiresUnixMs: e.NowUnixMs() + idempotencyKeyTTLMs,
			},
		}
		copy(accept.RequestHash[:], c.GetRequestHash())
		copy(accept.Caller[:], c.GetCaller())
		// The result is nil if the key is now stored. Otherwise it reports a duplicate, a conflict or the key
		// limit.
		if keyResult := e.ClaimKey(accept); keyResult != nil {
			return *keyResult
		}
	}
	// The request is not kept in memory. RequestSeq is the sequence number under which it is stored.
	run := &wire.JobRun{
		Id:           c.GetId(),
		Job:          c.GetJob(),
		RequestSeq:   e.PutPayload(c.GetRequest()),
		State:        wire.JobRunState_JOB_RUN_STATE_QUEUED,
		Position:     s.allocRunPosition(e),
		QueuedUnixMs: e.NowUnixMs(),
		CallerKind:   c.GetCallerKind(),
	}
	s.runs[id] = run
	j := s.getOrCreateJob(run.GetJob())
	j.Queued = insertRun(j.Queued, run)
	j.Accepted++
	if isExternal {
		j.UnfinishedExternal++
	}
	s.saveRun(e, run)
	s.saveCounters(e, run.GetJob())
	e.Notify(ChangeEvent{ID: id})
	return fsm.Result{ID: id}
}

// maxRunsPerEntry is the number of run positions reserved for each log entry. It must be at least the maximum
// number of commands in an entry, because each command can submit a run.
const maxRunsPerEntry = 1 << 12

// allocRunPosition returns the position of a new run. It depends only on the log entry, so a node that has
// dropped all earlier runs computes the same value.
func (s *State) allocRunPosition(e *fsm.Entry) uint64 {
	if e.Index() != s.lastSubmitIndex {
		s.lastSubmitIndex, s.runsInEntry = e.Index(), 0
	}
	s.runsInEntry++
	return e.Index()*maxRunsPerEntry + s.runsInEntry
}

// checkAndRecordEpoch reports whether a scaler's epoch is at least the highest seen so far, and stores it if it is
// higher.
func (s *State) checkAndRecordEpoch(e *fsm.Entry, epoch uint64) bool {
	if epoch < s.highestEpoch {
		return false
	}
	if epoch > s.highestEpoch {
		s.highestEpoch = epoch
		e.Put([]byte{keyPrefixEpoch}, binary.BigEndian.AppendUint64(nil, epoch))
	}
	return true
}

var (
	staleEpochResult = fsm.Result{Code: fsm.Stale, Detail: "a scaler with a higher epoch leads"}
	unknownRunResult = fsm.Result{Code: fsm.NotFound, Detail: "there is no such run"}
)

func (s *State) findRun(id []byte) *wire.JobRun {
	if len(id) != len(raftcmd.ID{}) {
		return nil
	}
	return s.runs[raftcmd.ID(id)]
}

func (s *State) beginRun(e *fsm.Entry, c *wire.JobBegin) fsm.Result {
	if !s.checkAndRecordEpoch(e, c.GetEpoch()) {
		return staleEpochResult
	}
	run := s.findRun(c.GetId())
	if run == nil {
		return unknownRunResult
	}
	if run.GetState() != wire.JobRunState_JOB_RUN_STATE_QUEUED {
		return fsm.Result{Code: fsm.Conflict, Detail: "the run does not wait"}
	}
	s.setRunState(run, wire.JobRunState_JOB_RUN_STATE_BEGUN)
	run.Detail = ""
	s.saveRun(e, run)
	e.Notify(ChangeEvent{ID: raftcmd.ID(run.GetId())})
	return fsm.Result{ID: raftcmd.ID(run.GetId())}
}

// applyReport records what the scaler reports about an active run: its progress, its end, or its return to
// the queue.
func (s *State) applyReport(e *fsm.Entry, c *wire.JobReport) fsm.Result {
	if !s.checkAndRecordEpoch(e, c.GetEpoch()) {
		return staleEpochResult
	}
	reportedRun := c.GetRun()
	run := s.findRun(reportedRun.GetId())
	switch {
	case run == nil:
		return unknownRunResult
	case run.GetState() != wire.JobRunState_JOB_RUN_STATE_BEGUN:
		return fsm.Result{Code: fsm.Conflict, Detail: "the run has not begun, or has ended"}
	case reportedRun.GetState() < wire.JobRunState_JOB_RUN_STATE_QUEUED ||
		reportedRun.GetState() > wire.JobRunState_JOB_RUN_STATE_CANCELLED:
		return fsm.Result{Code: fsm.Invalid, Detail: "no state of a run"}
	}
	if run.GetBegunUnixMs() == 0 && reportedRun.GetBegunUnixMs() > 0 {
		j := s.getOrCreateJob(run.GetJob())
		j.Started++
		// The two times come from different clocks, so their difference may be negative.
		j.TotalWaitMs += uint64(max(0, reportedRun.GetBegunUnixMs()-run.GetQueuedUnixMs()))
		s.saveCounters(e, run.GetJob())
	}
	run.BegunUnixMs, run.Attempts = reportedRun.GetBegunUnixMs(), reportedRun.GetAttempts()
	run.ExitCode, run.Detail = reportedRun.GetExitCode(), reportedRun.GetDetail()
	if reportedRun.GetState() != run.GetState() {
		s.setRunState(run, reportedRun.GetState())
	}
	hasFinished := isFinished(run)
	if hasFinished {
		run.EndedUnixMs = reportedRun.GetEndedUnixMs()
		if run.GetEndedUnixMs() <= 0 ||
			run.GetEndedUnixMs() > e.NowUnixMs() {
			run.EndedUnixMs = e.NowUnixMs()
		}
		if len(reportedRun.GetOutput()) > 0 {
			run.OutputSeq = e.PutPayload(reportedRun.GetOutput())
		}
		s.saveCounters(e, run.GetJob())
		s.recordScheduleSuccess(e, run)
		enqueueCallback(e, c.GetCallback())
	}
	s.saveRun(e, run)
	e.Notify(ChangeEvent{ID: raftcmd.ID(run.GetId()), Finished: hasFinished})
	return fsm.Result{ID: raftcmd.ID(run.GetId())}
}

// DetailCancelledWhileQueued is the Detail of a run that was cancelled before it began.
const DetailCancelledWhileQueued = "cancelled before it began"

// DetailAlreadyFinished is the Detail of the refusal to cancel a finished run.
const DetailAlreadyFinished = "it has already finished"

// cancelRun cancels a queued run, asks the scaler to stop an active run, or deletes a finished run.
func (s *State) cancelRun(e *fsm.Entry, c *wire.JobCancel) fsm.Result {
	run := s.findRun(c.GetId())
	switch {
	case run == nil:
		return unknownRunResult
	case isFinished(run) && c.GetKeepFinished():
		return fsm.Result{Code: fsm.Conflict, Detail: DetailAlreadyFinished}
	case isFinished(run):
		j := s.getOrCreateJob(run.GetJob())
		if i, found := searchRun(j.Finished, run); found {
			j.Finished = slices.Delete(j.Finished, i, i+1)
		}
		s.deleteRun(e, run)
		e.Notify(ChangeEvent{ID: raftcmd.ID(run.GetId()), Finished: true})
		return fsm.Result{ID: raftcmd.ID(run.GetId())}
	case run.GetCancel(): // cancellation was already requested
		return fsm.Result{ID: raftcmd.ID(run.GetId()), IsDuplicate: true}
	}
	run.Cancel = true
	wasQueued := run.GetState() == wire.JobRunState_JOB_RUN_STATE_QUEUED
	if wasQueued {
		s.setRunState(run, wire.JobRunState_JOB_RUN_STATE_CANCELLED)
		run.EndedUnixMs, run.Detail = e.NowUnixMs(), DetailCancelledWhileQueued
		s.saveCounters(e, run.GetJob())
		enqueueCallback(e, c.GetCallback())
	}
	s.saveRun(e, run)
	e.Notify(ChangeEvent{ID: raftcmd.ID(run.GetId()), Finished: wasQueued})
	return fsm.Result{ID: raftcmd.ID(run.GetId())}
}

// enqueueCallback enqueues the async call that reports a run's result to a function. It is in the same log
// entry as the end of the run, so neither can be lost without the other.
func enqueueCallback(e *fsm.Entry, c *wire.JobCallback) {
	if len(c.GetId()) == len(raftcmd.ID{}) {
		e.AcceptCall(raftcmd.Accept{
			ID:         raftcmd.ID(c.GetId()),
			Function:   c.GetFunction(),
			Payload:    c.GetPayload(),
			Attributes: string(c.GetAttributes()),
		})
	}
}

func (s *State) applyConfig(e *fsm.Entry, c *wire.JobConfigure) fsm.Result {
	if !s.checkAndRecordEpoch(e, c.GetEpoch()) {
		return staleEpochResult
	}
	schedules := c.GetSchedules()
	c.Schedules = nil // schedules have records of their own
	record, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "a configuration is no text"}
	}
	// While jobs are unavailable the scaler sends no schedules, so keep the stored ones and their last due
	// times.
	if c.GetUnavailable() == "" { // Unavailable is the reason why jobs cannot run at all
		s.replaceConfiguredSchedules(e, schedules)
	}
	s.config = c
	e.Put([]byte{keyPrefixConfig}, record)
	return fsm.Result{}
}

// isFinished reports whether run has succeeded, failed or been cancelled. These are the last three states of
// the enum.
func isFinished(run *wire.JobRun) bool {
	return run.GetState() >= wire.JobRunState_JOB_RUN_STATE_SUCCEEDED
}

// hasExpiredRun reports whether the job's oldest finished run is past its retention.
func (j *Job) hasExpiredRun(nowUnixMs int64) bool {
	if len(j.Finished) == 0 {
		return false
	}
	ageMs := nowUnixMs - j.Finished[0].GetEndedUnixMs()
	return ageMs > maxRetentionMs || (len(j.Finished) > maxFinishedRuns && ageMs > minRetentionMs)
}

func (s *State) dropExpiredRuns(e *fsm.Entry) fsm.Result {
	droppedCount := 0
	for _, name := range s.sortedJobNames() {
		for j := s.jobs[name]; j.hasExpiredRun(e.NowUnixMs()); droppedCount++ {
			if droppedCount == maxRunsPerCleanup {
				return fsm.Result{HasMore: true}
			}
			run := j.Finished[0]
			j.Finished = j.Finished[1:]
			s.deleteRun(e, run)
		}
	}
	return fsm.Result{}
}

// deleteRun deletes a run and its payloads. The caller must already have removed the run from its job's
// lists.
func (s *State) deleteRun(e *fsm.Entry, run *wire.JobRun) {
	delete(s.runs, raftcmd.ID(run.GetId()))
	e.Delete(runKey(run))
	for _, seq := range []uint64{run.GetRequestSeq(), run.GetOutputSeq()} {
		if seq > 0 {
			e.DeletePayload(seq)
		}
	}
}

// CleanupCommand implements fsm.KindState.
func (s *State) CleanupCommand(nowUnixMs int64) []byte {
	for _, j := range s.jobs {
		if j.hasExpiredRun(nowUnixMs) {
			body, err := proto.MarshalOptions{Deterministic: true}.Marshal(&wire.JobChange{
				Change: &wire.JobChange_Forget{Forget: &wire.JobForget{}},
			})
			if err != nil { // cannot happen, because JobForget has no fields
				return nil
			}
			return body
		}
	}
	return nil
}

func (s *State) sortedJobNames() []string {
	names := make([]string, 0, len(s.jobs))
	for name := range s.jobs {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

func (s *State) getOrCreateJob(name string) *Job {
	j := s.jobs[name]
	if j == nil {
		j = &Job{}
		s.jobs[name] = j
	}
	return j
}

// listFor returns the list that holds runs in the same state as run.
func (j *Job) listFor(run *wire.JobRun) *[]*wire.JobRun {
	switch {
	case isFinished(run):
		return &j.Finished
	case run.GetState() == wire.JobRunState_JOB_RUN_STATE_BEGUN:
		return &j.Active
	default:
		return &j.Queued
	}
}

// setRunState changes a run's state, moves it to the matching list and updates the job's counters.
func (s *State) setRunState(run *wire.JobRun, newState wire.JobRunState) {
	j := s.getOrCreateJob(run.GetJob())
	sourceList := j.listFor(run)
	if i, found := searchRun(*sourceList, run); found {
		*sourceList = slices.Delete(*sourceList, i, i+1)
	}
	run.State = newState
	targetList := j.listFor(run)
	*targetList = insertRun(*targetList, run)
	if isFinished(run) && run.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
		j.UnfinishedExternal--
	}
	switch newState {
	case wire.JobRunState_JOB_RUN_STATE_SUCCEEDED:
		j.Succeeded++
	case wire.JobRunState_JOB_RUN_STATE_FAILED:
		j.Failed++
	case wire.JobRunState_JOB_RUN_STATE_CANCELLED:
		j.Cancelled++
	}
}

// searchRun returns the index at which run is, or would be inserted, in a list sorted by position.
func searchRun(list []*wire.JobRun, run *wire.JobRun) (i int, found bool) {
	if n := len(list); n == 0 || list[n-1].GetPosition() < run.GetPosition() {
		return n, false // the usual case: the run is the newest
	}
	return slices.BinarySearchFunc(list, run, func(a, b *wire.JobRun) int {
		return comparePositions(a.GetPosition(), b.GetPosition())
	})
}

func comparePositions(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

func insertRun(list []*wire.JobRun, run *wire.JobRun) []*wire.JobRun {
	i, _ := searchRun(list, run)
	return slices.Insert(list, i, run)
}

// Add adds other to c.
func (c *Counts) Add(other Counts) {
	for i, n := range other.counterFields() {
		*c.counterFields()[i] += *n
	}
}
