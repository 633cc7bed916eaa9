package job

import (
	"encoding/binary"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// The first byte of a record's key identifies its type. Each arrow points to what the record holds.
const (
	keyPrefixConfig = 'c' // → wire.JobConfigure
	keyPrefixEpoch  = 'e' // → 8 bytes: the highest scaler epoch so far
	keyPrefixJob    = 'j' // followed by the job's name → its Counts
	keyPrefixRun    = 'r' // followed by the run's position → wire.JobRun

	keyPrefixLastPosition = 'p' // → 8 bytes: the highest schedule position so far
	keyPrefixSchedule     = 's' // followed by the schedule's position → wire.JobSchedule
)

func runKey(run *wire.JobRun) []byte {
	return binary.BigEndian.AppendUint64([]byte{keyPrefixRun}, run.GetPosition())
}

// saveRun writes the record of a run.
func (s *State) saveRun(e *fsm.Entry, run *wire.JobRun) {
	record, err := proto.MarshalOptions{Deterministic: true}.Marshal(run)
	if err != nil { // only for invalid UTF-8, which the API rejects
		panic(fmt.Sprintf("encoding an accepted run: %v", err))
	}
	e.Put(runKey(run), record)
}

// saveCounters writes the counters of a job.
func (s *State) saveCounters(e *fsm.Entry, name string) {
	var record []byte
	for _, n := range s.jobs[name].counterFields() {
		record = binary.BigEndian.AppendUint64(record, *n)
	}
	e.Put(append([]byte{keyPrefixJob}, name...), record)
}

// Load implements fsm.KindState.
func (s *State) Load(key, value []byte) error {
	switch {
	case len(key) == 1 && key[0] == keyPrefixConfig:
		s.config = &wire.JobConfigure{}
		if err := proto.Unmarshal(value, s.config); err != nil {
			return fmt.Errorf("decoding job configuration: %w", err)
		}
	case len(key) == 1 && key[0] == keyPrefixEpoch && len(value) == 8:
		s.highestEpoch = binary.BigEndian.Uint64(value)
	case len(key) == 1 && key[0] == keyPrefixLastPosition && len(value) == 8:
		s.lastSchedulePosition = binary.BigEndian.Uint64(value)
	case len(key) == 9 && key[0] == keyPrefixSchedule:
		return s.loadSchedule(value)
	case len(key) > 1 && key[0] == keyPrefixJob && len(value)%8 == 0:
		for i, n := range s.getOrCreateJob(string(key[1:])).counterFields() {
			if len(value) >= 8*(i+1) { // a record written before a counter existed lacks the counter
				*n = binary.BigEndian.Uint64(value[8*i:])
			}
		}
	case len(key) == 9 && key[0] == keyPrefixRun:
		run := &wire.JobRun{}
		if err := proto.Unmarshal(value, run); err != nil {
			return fmt.Errorf("decoding run: %w", err)
		}
		if len(run.GetId()) != len(raftcmd.ID{}) {
			return errors.New("run record has no ID")
		}
		s.runs[raftcmd.ID(run.GetId())] = run
		j := s.getOrCreateJob(run.GetJob())
		targetList := j.listFor(run)
		*targetList = insertRun(*targetList, run)
		if !isFinished(run) && run.GetCallerKind() == wire.CallerKind_CALLER_KIND_OUTSIDE {
			j.UnfinishedExternal++
		}
	default:
		return fmt.Errorf("malformed job record of %d bytes with key %q", len(value), key)
	}
	return nil
}
