package dockeragent

import (
	"maps"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/compose"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/plan"
	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/readiness"
	"github.com/slimfaas/slimfaas/shared/function"
)

// workloadKey identifies a workload. Two Compose projects may use the same short name.
type workloadKey struct{ project, name string }

func (k workloadKey) service() names.Service {
	return names.Service{Project: k.project, ShortName: k.name}
}

func (info *containerInfo) workloadKey() workloadKey {
	return workloadKey{info.project, info.functionName}
}

// workload holds one function's containers, and the planner that decides which of them should run.
type workload struct {
	workloadKey
	functionName      string // unique, unlike name; empty until the first sync is complete
	role              names.Role
	planner           plan.Function
	containers        map[string]*containerInfo   // by container ID
	readiness         map[string]*readiness.State // by container ID
	otherOpenPorts    []int                       // the latest result of ScanOtherPorts, which outlasts a sleep
	deploymentNeed    compose.Need                // as of the last reconcile
	holdWarning       string                      // likewise; see updateHolds
	reconcileTimer    *time.Timer
	loggedDiagnostics string // problems and warnings last logged

	// claim and refusals are as of the last assignAddresses.
	claim    addressClaim
	refusals map[names.Address]string

	publishedAddresses []names.Address // its grantedAddresses when it was last published with an original
	returnedAt         time.Time       // when it ended its absence, or zero
}

// primaryContainer returns the first of the user's containers, whose labels configure the function, or nil.
func (w *workload) primaryContainer() *containerInfo {
	return plan.Primary(maps.Values(w.containers), func(info *containerInfo) *plan.Container { return &info.state })
}

// annotations returns the SlimFaas/ labels of the primary container, which serve as the function's annotations.
func (w *workload) annotations() map[string]string {
	if primary := w.primaryContainer(); primary != nil {
		return primary.annotations()
	}
	return map[string]string{}
}

func (info *containerInfo) annotations() map[string]string {
	annotations := map[string]string{}
	for name, value := range info.labels {
		if function.IsSlimFaasKey(name) {
			annotations[name] = value
		}
	}
	annotations[function.AnnotationFunction] = "true"
	return annotations
}

// problems returns the reasons why the primary container cannot run as a function.
func (w *workload) problems() []string {
	primary := w.primaryContainer()
	switch {
	case primary == nil:
		return nil
	case w.lacksPath(): // the remedies of other problems need the path
		return []string{primary.missing.Problem(primary.state.Name)}
	}
	return primary.problems
}

// replicasAtStart returns how many replicas the function gets when it wakes.
func (w *workload) replicasAtStart() int {
	spec, _ := function.Parse(w.name, w.annotations())
	return spec.At(time.Now()).ActiveReplicas()
}

func (w *workload) hasClone() bool {
	for _, info := range w.containers {
		if info.state.IsClone {
			return true
		}
	}
	return false
}

// oldestCreationTime returns when the first of w's containers was created, or zero if it has none.
func (w *workload) oldestCreationTime() (oldest time.Time) {
	isFirst := true
	for _, info := range w.containers {
		if isFirst || info.createdAt.Before(oldest) {
			oldest = info.createdAt
		}
		isFirst = false
	}
	return oldest
}

// removeContainer forgets a container, and ends its probes.
func (w *workload) removeContainer(id string) {
	w.planner.RemoveContainer(id)
	if r := w.readiness[id]; r != nil {
		r.Close()
	}
	delete(w.containers, id)
	delete(w.readiness, id)
}

func (w *workload) isKeptStopped() bool { return !w.planner.KeptStoppedSince().IsZero() }
