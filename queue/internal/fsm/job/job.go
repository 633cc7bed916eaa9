// Package job is the durable kind of jobs: which runs wait, which have begun, and how they ended; and the schedules that start runs.
//
// A run takes one of its job's places when it begins, before anybody starts it, and gives the place back when its end is in the log. So
// runs that start, retry or end are counted, whoever leads. Who may begin is the leading scaler's decision; the state refuses one whose
// epoch is lower than the highest it has seen.
//
// A schedule remembers the last instant that was fired. The run of an instant and this memory come into the state together, so that no
// instant has two runs, whoever leads.
package job

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// VersionKeys is the first command version in which schedules may have an idempotency key.
const VersionKeys = 2

// Kind is the durable kind for jobs.
var Kind = fsm.Kind{Number: 1, Name: "job", Version: VersionKeys, New: func() fsm.KindState { return newState() }}

// How long runs are remembered after their end.
const (
	keptRuns   = 5_000                   // of one job
	keptMs     = 7 * 24 * 60 * 60 * 1000 // but no longer than this
	leastMs    = 60 * 1000               // and at least this long, however many they are
	forgetRuns = 1_000                   // at most, in one command
	keyMs      = 24 * 60 * 60 * 1000     // of an idempotency key
)

// Records, by the first byte of their keys.
const (
	recordSetup = 'c' // → wire.JobConfigure
	recordEpoch = 'e' // → 8 bytes
	recordJob   = 'j' // and the job's name → its counters
	recordRun   = 'r' // and the run's place → wire.JobRun

	recordPlaced   = 'p' // → 8 bytes: the highest place of a schedule so far
	recordSchedule = 's' // and the schedule's place → wire.JobSchedule
)

// State is all jobs. It must only be read inside View.
type State struct {
	runs  map[raftcmd.ID]*wire.JobRun
	jobs  map[string]*Job
	epoch uint64 // the highest scaler epoch seen
	// configured is what the scalers said last about the jobs that can be run; nil: nothing yet.
	configured *wire.JobConfigure

	schedules []*wire.JobSchedule // in the order of their places
	scheduled map[raftcmd.ID]*wire.JobSchedule
	placed    uint64 // the highest place that a schedule ever had

	index    uint64 // of the entry that is being applied, and how many runs it has brought so far
	accepted uint64
}

// Job is what is known of the runs of one job. Each list is in the order in which the runs were accepted.
type Job struct {
	Queued, Begun, Ended []*wire.JobRun
	Outside              int // unfinished runs from outside callers without a key
	Counts
}

// Counts are totals since the job was first heard of. Accepted = Succeeded + Failed + Cancelled +
// queued and begun runs.
type Counts struct {
	Accepted, Succeeded, Failed, Cancelled uint64
	Fired                                  uint64 // accepted runs that a schedule started
	Started, WaitedMs                      uint64 // runs whose first attempt has begun, and their total wait until then
}

// fields returns the counters in record order.
func (c *Counts) fields() [7]*uint64 {
	return [...]*uint64{&c.Accepted, &c.Succeeded, &c.Failed, &c.Cancelled, &c.Fired, &c.Started, &c.WaitedMs}
}

// Changed tells watchers about a run.
type Changed struct {
	ID    raftcmd.ID
	Ended bool
}

func newState() *State {
	return &State{runs: map[raftcmd.ID]*wire.JobRun{}, jobs: map[string]*Job{}, scheduled: map[raftcmd.ID]*wire.JobSchedule{}}
}

// Run finds a run. The caller must not modify or retain the run.
func (s *State) Run(id raftcmd.ID) *wire.JobRun { return s.runs[id] }

// Configured is what can be run; nil: no scaler has said so yet. The value never changes, and the
// caller must not modify it.
func (s *State) Configured() *wire.JobConfigure { return s.configured }

// Jobs are all jobs that were ever run, by name. The caller must not modify or retain any part of
// the result.
func (s *State) Jobs() map[string]*Job { return s.jobs }

// Unfinished counts runs that are queued or have begun.
func (j *Job) Unfinished() int { return len(j.Queued) + len(j.Begun) }

// Command encodes a change as a command of the log.
func Command(c *wire.JobChange) (raftcmd.Command, error) {
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode a change of jobs: %w", err)
	}
	return raftcmd.ToKind{Kind: Kind.Number, Body: body}, nil
}

// Apply implements fsm.KindState.
func (s *State) Apply(e *fsm.Entry, body []byte) fsm.Result {
	var c wire.JobChange
	if err := proto.Unmarshal(body, &c); err != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the change cannot be read"}
	}
	switch change := c.GetChange().(type) {
	case *wire.JobChange_Submit:
		return s.submit(e, change.Submit)
	case *wire.JobChange_Begin:
		return s.begin(e, change.Begin)
	case *wire.JobChange_Report:
		return s.report(e, change.Report)
	case *wire.JobChange_Cancel:
		return s.cancel(e, change.Cancel)
	case *wire.JobChange_Forget:
		return s.forget(e)
	case *wire.JobChange_Configure:
		return s.configure(e, change.Configure)
	case *wire.JobChange_Put:
		return s.put(e, change.Put)
	case *wire.JobChange_Drop:
		return s.drop(e, change.Drop)
	case *wire.JobChange_Fire:
		return s.fire(e, change.Fire)
	default:
		return fsm.Result{Code: fsm.Invalid, Detail: "no change of jobs that is known"}
	}
}

func (s *State) submit(e *fsm.Entry, c *wire.JobSubmit) fsm.Result {
	if len(c.GetId()) != len(raftcmd.ID{}) || c.GetJob() == "" {
		return fsm.Result{Code: fsm.Invalid, Detail: "a run needs an id of 16 bytes and a job"}
	}
	id := raftcmd.ID(c.GetId())
	if s.runs[id] != nil {
		return fsm.Result{Repeated: true, ID: id}
	}
	outside := c.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE
	if c.GetIdempotencyKey() != "" {
		accept := raftcmd.Accept{ID: id, Function: "job/" + c.GetJob(), Outside: outside, AcceptOptions: raftcmd.AcceptOptions{
			Key: c.GetIdempotencyKey(), KeyUntilUnixMs: e.NowUnixMs() + keyMs,
		}}
		copy(accept.RequestHash[:], c.GetRequestHash())
		copy(accept.Caller[:], c.GetCaller())
		if known := e.UseKey(accept); known != nil {
			return *known
		}
	}
	run := &wire.JobRun{
		Id: c.GetId(), Job: c.GetJob(), RequestSeq: e.PutPayload(c.GetRequest()), State: wire.JobRunState_JOB_RUN_STATE_QUEUED, Place: s.place(e),
		QueuedUnixMs: e.NowUnixMs(), CallerKind: c.GetCallerKind(),
	}
	s.runs[id] = run
	j := s.job(run.GetJob())
	j.Queued = insert(j.Queued, run)
	j.Accepted++
	if outside {
		j.Outside++
	}
	s.keep(e, run)
	s.count(e, run.GetJob())
	e.Changed(Changed{ID: id})
	return fsm.Result{ID: id}
}

// maxAccepted bounds the runs accepted in a log entry, and exceeds the number of commands in an
// entry.
const maxAccepted = 1 << 12

// place returns a new run's position. The position follows from the entry alone, so a node that has
// forgotten all runs computes the same.
func (s *State) place(e *fsm.Entry) uint64 {
	if e.Index() != s.index {
		s.index, s.accepted = e.Index(), 0
	}
	s.accepted++
	return e.Index()*maxAccepted + s.accepted
}

// led says whether the command comes from the leading scaler, as far as is known, and remembers the epoch.
func (s *State) led(e *fsm.Entry, epoch uint64) bool {
	if epoch < s.epoch {
		return false
	}
	if epoch > s.epoch {
		s.epoch = epoch
		e.Put([]byte{recordEpoch}, binary.BigEndian.AppendUint64(nil, epoch))
	}
	return true
}

var (
	staleEpoch = fsm.Result{Code: fsm.Stale, Detail: "a scaler with a higher epoch leads"}
	unknownRun = fsm.Result{Code: fsm.NotFound, Detail: "there is no such run"}
)

func (s *State) find(id []byte) *wire.JobRun {
	if len(id) != len(raftcmd.ID{}) {
		return nil
	}
	return s.runs[raftcmd.ID(id)]
}

func (s *State) begin(e *fsm.Entry, c *wire.JobBegin) fsm.Result {
	if !s.led(e, c.GetEpoch()) {
		return staleEpoch
	}
	run := s.find(c.GetId())
	if run == nil {
		return unknownRun
	}
	if run.GetState() != wire.JobRunState_JOB_RUN_STATE_QUEUED {
		return fsm.Result{Code: fsm.Conflict, Detail: "the run does not wait"}
	}
	s.move(run, wire.JobRunState_JOB_RUN_STATE_BEGUN)
	run.Detail = ""
	s.keep(e, run)
	e.Changed(Changed{ID: raftcmd.ID(run.GetId())})
	return fsm.Result{ID: raftcmd.ID(run.GetId())}
}

func (s *State) report(e *fsm.Entry, c *wire.JobReport) fsm.Result {
	if !s.led(e, c.GetEpoch()) {
		return staleEpoch
	}
	reported := c.GetRun()
	run := s.find(reported.GetId())
	switch {
	case run == nil:
		return unknownRun
	case run.GetState() != wire.JobRunState_JOB_RUN_STATE_BEGUN:
		return fsm.Result{Code: fsm.Conflict, Detail: "the run has not begun, or has ended"}
	case reported.GetState() < wire.JobRunState_JOB_RUN_STATE_QUEUED ||
		reported.GetState() > wire.JobRunState_JOB_RUN_STATE_CANCELLED:
		return fsm.Result{Code: fsm.Invalid, Detail: "no state of a run"}
	}
	if run.GetBegunUnixMs() == 0 && reported.GetBegunUnixMs() > 0 {
		j := s.job(run.GetJob())
		j.Started++
		j.WaitedMs += uint64(max(0, reported.GetBegunUnixMs()-run.GetQueuedUnixMs())) // the clocks differ
		s.count(e, run.GetJob())
	}
	run.BegunUnixMs, run.Attempts = reported.GetBegunUnixMs(), reported.GetAttempts()
	run.ExitCode, run.Detail = reported.GetExitCode(), reported.GetDetail()
	if reported.GetState() != run.GetState() {
		s.move(run, reported.GetState())
	}
	ended := ended(run)
	if ended {
		run.EndedUnixMs = reported.GetEndedUnixMs()
		if run.GetEndedUnixMs() <= 0 ||
			run.GetEndedUnixMs() > e.NowUnixMs() {
			run.EndedUnixMs = e.NowUnixMs()
		}
		if len(reported.GetOutput()) > 0 {
			run.OutputSeq = e.PutPayload(reported.GetOutput())
		}
		s.count(e, run.GetJob())
		s.done(e, run)
		callBack(e, c.GetCallback())
	}
	s.keep(e, run)
	e.Changed(Changed{ID: raftcmd.ID(run.GetId()), Ended: ended})
	return fsm.Result{ID: raftcmd.ID(run.GetId())}
}

// CancelledEarly is the detail of a run that was cancelled while queued.
const CancelledEarly = "cancelled before it began"

func (s *State) cancel(e *fsm.Entry, c *wire.JobCancel) fsm.Result {
	run := s.find(c.GetId())
	switch {
	case run == nil:
		return unknownRun
	case ended(run):
		j := s.job(run.GetJob())
		if at, found := placeOf(j.Ended, run); found {
			j.Ended = slices.Delete(j.Ended, at, at+1)
		}
		s.forgetRun(e, run)
		e.Changed(Changed{ID: raftcmd.ID(run.GetId()), Ended: true})
		return fsm.Result{ID: raftcmd.ID(run.GetId())}
	case run.GetCancel():
		return fsm.Result{ID: raftcmd.ID(run.GetId()), Repeated: true}
	}
	run.Cancel = true
	over := run.GetState() == wire.JobRunState_JOB_RUN_STATE_QUEUED
	if over {
		s.move(run, wire.JobRunState_JOB_RUN_STATE_CANCELLED)
		run.EndedUnixMs, run.Detail = e.NowUnixMs(), CancelledEarly
		s.count(e, run.GetJob())
		callBack(e, c.GetCallback())
	}
	s.keep(e, run)
	e.Changed(Changed{ID: raftcmd.ID(run.GetId()), Ended: over})
	return fsm.Result{ID: raftcmd.ID(run.GetId())}
}

// callBack accepts the call that tells a function how a run has ended. The call is as durable as
// the end: both are in one entry.
func callBack(e *fsm.Entry, c *wire.JobCallback) {
	if len(c.GetId()) == len(raftcmd.ID{}) {
		e.Accept(raftcmd.Accept{ID: raftcmd.ID(c.GetId()), Function: c.GetFunction(), Payload: c.GetPayload()})
	}
}

func (s *State) configure(e *fsm.Entry, c *wire.JobConfigure) fsm.Result {
	if !s.led(e, c.GetEpoch()) {
		return staleEpoch
	}
	schedules := c.GetSchedules()
	c.Schedules = nil // schedules have records of their own
	record, err := proto.MarshalOptions{Deterministic: true}.Marshal(c)
	if err != nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "a configuration is no text"}
	}
	if c.GetUnavailable() == "" { // otherwise the schedules are unknown, and what was fired must not be forgotten
		s.reschedule(e, schedules)
	}
	s.configured = c
	e.Put([]byte{recordSetup}, record)
	return fsm.Result{}
}

func ended(run *wire.JobRun) bool { return run.GetState() >= wire.JobRunState_JOB_RUN_STATE_SUCCEEDED }

// old says whether the oldest run that ended may be forgotten.
func (j *Job) old(nowUnixMs int64) bool {
	if len(j.Ended) == 0 {
		return false
	}
	since := nowUnixMs - j.Ended[0].GetEndedUnixMs()
	return since > keptMs || len(j.Ended) > keptRuns && since > leastMs
}

func (s *State) forget(e *fsm.Entry) fsm.Result {
	forgotten := 0
	for _, name := range s.names() {
		for j := s.jobs[name]; j.old(e.NowUnixMs()); forgotten++ {
			if forgotten == forgetRuns {
				return fsm.Result{More: true}
			}
			run := j.Ended[0]
			j.Ended = j.Ended[1:]
			s.forgetRun(e, run)
		}
	}
	return fsm.Result{}
}

// forgetRun forgets a run that is in no list any more.
func (s *State) forgetRun(e *fsm.Entry, run *wire.JobRun) {
	delete(s.runs, raftcmd.ID(run.GetId()))
	e.Delete(runKey(run))
	for _, seq := range []uint64{run.GetRequestSeq(), run.GetOutputSeq()} {
		if seq > 0 {
			e.DeletePayload(seq)
		}
	}
}

// Expired implements fsm.KindState.
func (s *State) Expired(nowUnixMs int64) []byte {
	for _, j := range s.jobs {
		if j.old(nowUnixMs) {
			body, err := proto.MarshalOptions{Deterministic: true}.Marshal(&wire.JobChange{Change: &wire.JobChange_Forget{Forget: &wire.JobForget{}}})
			if err != nil { // the message has no fields
				return nil
			}
			return body
		}
	}
	return nil
}

func (s *State) names() []string {
	names := make([]string, 0, len(s.jobs))
	for name := range s.jobs {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

func (s *State) job(name string) *Job {
	j := s.jobs[name]
	if j == nil {
		j = &Job{}
		s.jobs[name] = j
	}
	return j
}

// list returns the list for the run's state.
func (j *Job) list(run *wire.JobRun) *[]*wire.JobRun {
	switch {
	case ended(run):
		return &j.Ended
	case run.GetState() == wire.JobRunState_JOB_RUN_STATE_BEGUN:
		return &j.Begun
	default:
		return &j.Queued
	}
}

// move gives a run another state.
func (s *State) move(run *wire.JobRun, to wire.JobRunState) {
	j := s.job(run.GetJob())
	from := j.list(run)
	if at, found := placeOf(*from, run); found {
		*from = slices.Delete(*from, at, at+1)
	}
	run.State = to
	into := j.list(run)
	*into = insert(*into, run)
	if ended(run) && run.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
		j.Outside--
	}
	switch to {
	case wire.JobRunState_JOB_RUN_STATE_SUCCEEDED:
		j.Succeeded++
	case wire.JobRunState_JOB_RUN_STATE_FAILED:
		j.Failed++
	case wire.JobRunState_JOB_RUN_STATE_CANCELLED:
		j.Cancelled++
	}
}

func placeOf(list []*wire.JobRun, run *wire.JobRun) (at int, found bool) {
	if n := len(list); n == 0 || list[n-1].GetPlace() < run.GetPlace() {
		return n, false // the usual case: the run is the newest
	}
	return slices.BinarySearchFunc(list, run, func(a, b *wire.JobRun) int { return compare(a.GetPlace(), b.GetPlace()) })
}

func compare(a, b uint64) int {
	switch {
	case a < b:
		return -1
	case a > b:
		return 1
	}
	return 0
}

func insert(list []*wire.JobRun, run *wire.JobRun) []*wire.JobRun {
	at, _ := placeOf(list, run)
	return slices.Insert(list, at, run)
}

func runKey(run *wire.JobRun) []byte {
	return binary.BigEndian.AppendUint64([]byte{recordRun}, run.GetPlace())
}

// keep writes the record of a run.
func (s *State) keep(e *fsm.Entry, run *wire.JobRun) {
	record, err := proto.MarshalOptions{Deterministic: true}.Marshal(run)
	if err != nil { // only for invalid UTF-8, which the API rejects
		panic(fmt.Sprintf("a run that was accepted cannot be written: %v", err))
	}
	e.Put(runKey(run), record)
}

// count writes the counters of a job.
func (s *State) count(e *fsm.Entry, name string) {
	var record []byte
	for _, n := range s.jobs[name].fields() {
		record = binary.BigEndian.AppendUint64(record, *n)
	}
	e.Put(append([]byte{recordJob}, name...), record)
}

// Load implements fsm.KindState.
func (s *State) Load(key, value []byte) error {
	switch {
	case len(key) == 1 && key[0] == recordSetup:
		s.configured = &wire.JobConfigure{}
		if err := proto.Unmarshal(value, s.configured); err != nil {
			return fmt.Errorf("decode the configurations: %w", err)
		}
	case len(key) == 1 && key[0] == recordEpoch && len(value) == 8:
		s.epoch = binary.BigEndian.Uint64(value)
	case len(key) == 1 && key[0] == recordPlaced && len(value) == 8:
		s.placed = binary.BigEndian.Uint64(value)
	case len(key) == 9 && key[0] == recordSchedule:
		return s.loadSchedule(value)
	case len(key) > 1 && key[0] == recordJob && len(value)%8 == 0:
		for i, n := range s.job(string(key[1:])).fields() {
			if len(value) >= 8*(i+1) { // a record written before a counter existed lacks the counter
				*n = binary.BigEndian.Uint64(value[8*i:])
			}
		}
	case len(key) == 9 && key[0] == recordRun:
		run := &wire.JobRun{}
		if err := proto.Unmarshal(value, run); err != nil {
			return fmt.Errorf("decode a run: %w", err)
		}
		if len(run.GetId()) != len(raftcmd.ID{}) {
			return errors.New("a run has no id")
		}
		s.runs[raftcmd.ID(run.GetId())] = run
		j := s.job(run.GetJob())
		into := j.list(run)
		*into = insert(*into, run)
		if !ended(run) && run.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
			j.Outside++
		}
	default:
		return fmt.Errorf("record of %d bytes under the key %q is none of jobs", len(value), key)
	}
	return nil
}
