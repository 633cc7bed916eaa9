package rpc

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobs "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/table"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// callback is the call that tells a function how a run has ended, if the job names one. ended is the run's state at its end; what is absent
// there is as the run's record has it.
//
// A node that has just started knows neither all runs nor all functions. callback waits until it does: the end of a run is written once, and
// whoever is not told then is never told. An error says that this node does not lead, or that no scaler has told it the functions in time.
func (s *Server) callback(ctx context.Context, ended *wire.JobRun) (*wire.JobCallback, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	setup, told := s.runWithSetup(ended.GetId())
	if told == nil && len(ended.GetId()) > 0 || !s.config.Table.Synced() {
		if err := s.config.Node.ReadBarrier(ctx); err != nil {
			return nil, err
		}
		setup, told = s.runWithSetup(ended.GetId())
	}
	if told == nil {
		return nil, nil //nolint:nilnil // there is no such run, and nobody to tell of it
	}
	wish, err := wantedCallback(setup, told.GetJob())
	if err != nil || wish.function == "" {
		if err != nil {
			s.config.Log.Error("nobody is told how a run has ended", "job", told.GetJob(), "err", err)
		}
		return nil, nil //nolint:nilnil // the job names nobody
	}
	if err := s.config.Table.WaitSynced(ctx); err != nil {
		return nil, fmt.Errorf("find the function that is told how a run has ended: %w", table.ErrNotSynced)
	}
	name, err := s.calledBack(wish)
	if err != nil {
		s.config.Log.Error("nobody is told how a run has ended", "job", told.GetJob(), "err", err)
		return nil, nil //nolint:nilnil // the annotation is wrong, and the run has ended all the same
	}
	name, err = s.storedName(ctx, name, "")
	if err != nil {
		return nil, err
	}
	now := time.Now()
	told.State, told.Detail, told.Output = ended.GetState(), ended.GetDetail(), ended.GetOutput()
	if ended.GetAttempts() > 0 {
		told.BegunUnixMs, told.Attempts, told.ExitCode = ended.GetBegunUnixMs(), ended.GetAttempts(), ended.GetExitCode()
	}
	told.EndedUnixMs = ended.GetEndedUnixMs()
	if told.GetEndedUnixMs() == 0 {
		told.EndedUnixMs = now.UnixMilli()
	}
	body, err := json.Marshal(job.StatusOf(told))
	if err != nil { // plain strings and numbers: cannot be
		return nil, fmt.Errorf("encode a run's status: %w", err)
	}
	payload, err := proto.Marshal(&wire.StoredRequest{
		Method: "POST", Path: wish.path, Body: body, Headers: []*wire.Header{{Name: "Content-Type", Values: []string{"application/json"}}},
	})
	if err != nil {
		return nil, fmt.Errorf("encode the call that tells of a run: %w", err)
	}
	id := newID(now)
	return &wire.JobCallback{Id: id[:], Function: name, Payload: payload}, nil
}

// runWithSetup is a run as this node knows it, nil if it knows none, and the configurations of all jobs.
func (s *Server) runWithSetup(id []byte) (setup *wire.JobConfigure, run *wire.JobRun) {
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobs.State](m); state != nil && len(id) == len(raftcmd.ID{}) {
			setup, run = state.Configured(), shown(state.Run(raftcmd.ID(id)))
		}
	})
	return setup, run
}

// newID is a UUIDv7, as edges mint them for calls.
func newID(now time.Time) (id raftcmd.ID) {
	_, _ = rand.Read(id[:]) // never fails
	binary.BigEndian.PutUint64(id[:8], uint64(now.UnixMilli())<<16|uint64(binary.BigEndian.Uint16(id[6:8])))
	id[6], id[8] = id[6]&0x0f|0x70, id[8]&0x3f|0x80
	return id
}

// wanted is whom a job wants to be told how its runs end.
type wanted struct{ function, path, namespace string }

// wantedCallback reads a job's JobCallbackFunction. Without one, the function is empty.
func wantedCallback(setup *wire.JobConfigure, name string) (w wanted, err error) {
	for _, one := range setup.GetJobs() {
		if one.GetName() != name {
			continue
		}
		var configuration struct {
			JobCallbackFunction string `json:"JobCallbackFunction"`
		}
		if err := json.Unmarshal(one.GetConfiguration(), &configuration); err != nil {
			return w, fmt.Errorf("read the configuration of job %s: %w", name, err)
		}
		function, path, _ := strings.Cut(configuration.JobCallbackFunction, "/")
		return wanted{function, "/" + path, one.GetNamespace()}, nil
	}
	return w, nil
}

// calledBack is the function that a job wants to call. A job may call the functions of its own namespace.
func (s *Server) calledBack(w wanted) (name string, err error) {
	for _, known := range []string{w.function, w.function + "." + w.namespace} {
		if entry, found := s.config.Table.Get(known); found {
			if record := entry.Record; record.GetNamespace() == w.namespace || record.GetTrustsOtherNamespaces() {
				return record.GetName(), nil
			}
		}
	}
	return "", fmt.Errorf("%s names %s, and there is no such function that this job may call", job.AnnotationCallbackFunction, w.function)
}
