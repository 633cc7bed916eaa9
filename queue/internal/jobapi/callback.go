package jobapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/functiontable"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// buildJobCallback returns the async call that reports the end of a run to the job's callback function, or nil if there
// is none to make. finalState describes how the run ended; fields that it lacks are taken from the stored run.
//
// A node that has just started may not know all runs and functions yet. buildJobCallback waits until it does, because
// the end of a run is written only once and a callback missed then is lost. An error means that this node is not the
// leader, or did not receive the function table (Config.Table) in time.
func (s *Service) buildJobCallback(ctx context.Context, finalState *wire.JobRun) (*wire.JobCallback, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	jobCatalog, run := s.lookupCatalogAndRun(finalState.GetId())
	if (run == nil && len(finalState.GetId()) > 0) || !s.config.Table.Synced() {
		if err := s.config.Node.ReadBarrier(ctx); err != nil {
			return nil, err
		}
		jobCatalog, run = s.lookupCatalogAndRun(finalState.GetId())
	}
	if run == nil {
		return nil, nil
	}
	target, err := parseCallbackTarget(jobCatalog, run.GetJob())
	if err != nil || target.function == "" {
		if err != nil {
			s.config.Log.Error("job completion callback not sent", "job", run.GetJob(), "err", err)
		}
		return nil, nil // the job has no callback function
	}
	if err := s.config.Table.WaitSynced(ctx); err != nil {
		return nil, fmt.Errorf("find the completion callback's function: %w", functiontable.ErrNotSynced)
	}
	name, err := s.resolveCallbackFunction(target)
	if err != nil {
		s.config.Log.Error("job completion callback not sent", "job", run.GetJob(), "err", err)
		return nil, nil // a misconfigured callback must not keep the run from ending
	}
	attributes := s.callbackAttributes(name, target.path)
	noCallback := !s.alwaysCallsBack(name)
	// Calls are stored under a name that may include the function's namespace. The empty last argument makes
	// storedNameForNewCall look the namespace up in the function table.
	name, err = s.config.StoredName(ctx, name, "")
	if err != nil {
		return nil, err
	}
	now := time.Now()
	run.State, run.Detail, run.Output = finalState.GetState(), finalState.GetDetail(), finalState.GetOutput()
	if finalState.GetAttempts() > 0 {
		run.BegunUnixMs = finalState.GetBegunUnixMs()
		run.Attempts = finalState.GetAttempts()
		run.ExitCode = finalState.GetExitCode()
	}
	run.EndedUnixMs = finalState.GetEndedUnixMs()
	if run.GetEndedUnixMs() == 0 {
		run.EndedUnixMs = now.UnixMilli()
	}
	run.Job = job.ListedNames(jobCatalog)(run.GetJob())
	body, err := json.Marshal(job.StatusOf(run))
	if err != nil { // cannot happen with strings and numbers
		return nil, fmt.Errorf("encode a run's status: %w", err)
	}
	payload, err := proto.Marshal(&wire.StoredRequest{
		Method:  "POST",
		Path:    target.path,
		Body:    body,
		Headers: []*wire.Header{{Name: "Content-Type", Values: []string{"application/json"}}},

		NoCallback: noCallback,
	})
	if err != nil {
		return nil, fmt.Errorf("encode the completion callback: %w", err)
	}
	id := newCallID(now)
	return &wire.JobCallback{Id: id[:], Function: name, Payload: payload, Attributes: attributes}, nil
}

// alwaysCallsBack reports whether a function has declared that it reports the result of each call that it responds to
// with 202.
func (s *Service) alwaysCallsBack(function string) bool {
	entry, ok := s.config.Table.Get(function)
	return ok && entry.Spec != nil && entry.Spec.Configuration.DefaultAsync.AlwaysCallback
}

// callbackAttributes returns the attributes by which a callback's status and cancellation follow the visibility of its
// path. Like any call, it needs none if the function has no path rules.
func (s *Service) callbackAttributes(function, path string) []byte {
	entry, ok := s.config.Table.Get(function)
	if !ok || entry.Spec == nil || len(entry.Spec.PathsStartWithVisibility) == 0 {
		return nil
	}
	attributes := &wire.CallAttributes{Path: path}
	if proto.Size(attributes) > raftcmd.MaxAttributesBytes {
		attributes = &wire.CallAttributes{Private: true}
	}
	encoded, _ := proto.Marshal(attributes) // the path is not validated, so this cannot fail
	return encoded
}

// lookupCatalogAndRun returns the configurations of all jobs, and a summary of the run with this ID. run is
// nil if this node does not know it.
func (s *Service) lookupCatalogAndRun(id []byte) (jobCatalog *wire.JobConfigure, run *wire.JobRun) {
	s.config.Node.View(func(m *fsm.Machine) {
		if state := fsm.StateOf[*jobfsm.State](m); state != nil && len(id) == len(raftcmd.ID{}) {
			jobCatalog, run = state.Config(), runSummary(state.Run(raftcmd.ID(id)))
		}
	})
	return jobCatalog, run
}

// newCallID returns a UUIDv7, like the call IDs that edges generate.
func newCallID(now time.Time) (id raftcmd.ID) {
	_, _ = rand.Read(id[:]) // never fails
	binary.BigEndian.PutUint64(id[:8], uint64(now.UnixMilli())<<16|uint64(binary.BigEndian.Uint16(id[6:8])))
	// Set the UUID's version and variant bits.
	id[6], id[8] = id[6]&0x0f|0x70, id[8]&0x3f|0x80
	return id
}

// callbackTarget is the function and path that are called when a run of a job ends, and the job's namespace.
type callbackTarget struct{ function, path, namespace string }

// parseCallbackTarget parses the JobCallbackFunction setting of the named job, which is "function" or
// "function/path". If there is none, the result's function is empty.
func parseCallbackTarget(jobCatalog *wire.JobConfigure, name string) (target callbackTarget, err error) {
	jobConfig := findJobConfig(jobCatalog, name)
	if jobConfig == nil {
		return target, nil
	}
	configuration, err := parseJobConfig(jobConfig)
	if err != nil {
		return target, err
	}
	ref := function.ParseRef(configuration.JobCallbackFunction)
	return callbackTarget{ref.Name, cmp.Or(ref.Path, "/"), jobConfig.GetNamespace()}, nil
}

// resolveCallbackFunction returns the name of a job's callback function in the function table. The function
// must be in the job's namespace, or be configured to accept calls from other namespaces.
func (s *Service) resolveCallbackFunction(target callbackTarget) (name string, err error) {
	for _, candidate := range []string{target.function, target.function + "." + target.namespace} {
		if entry, found := s.config.Table.Get(candidate); found {
			if record := entry.Record; record.GetNamespace() == target.namespace || record.GetTrustsOtherNamespaces() {
				return record.GetName(), nil
			}
		}
	}
	return "", fmt.Errorf("%s names %s, which does not exist or may not be called by this job",
		job.AnnotationCallbackFunction, target.function)
}
