package jobs

import (
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podinfo"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/podtest"
)

// lastRun is a sink for a single run.
type lastRun struct {
	orchestrator.RunSink
	run orchestrator.Run
}

func (l *lastRun) ResetRuns(_ []orchestrator.Job, runs []orchestrator.Run) { l.run = runs[0] }
func (l *lastRun) RunChanged(run orchestrator.Run)                         { l.run = run }
func (l *lastRun) RunDeleted(string)                                       { l.run = orchestrator.Run{} }

func TestPodsOutliveTheirDeletedJob(t *testing.T) {
	t.Parallel()
	labels := map[string]string{podinfo.JobNameLabel: "report"}
	ofRun := func(p *corev1.Pod) {
		p.Labels = labels
		p.OwnerReferences = []metav1.OwnerReference{{Kind: kindJob, Name: "run", Controller: new(true)}}
		_, _ = podinfo.Trim(p)
	}
	for _, sawJob := range []bool{true, false} {
		sink := &lastRun{}
		s := &session{
			claims:      &atomic.Pointer[podinfo.AddressClaims]{},
			sink:        sink,
			kubeJobs:    map[string]*batchv1.Job{},
			pods:        map[string]map[string]*corev1.Pod{},
			deletedRuns: map[string]deletedRun{},
			stoppedPods: map[string]map[stoppedPod]bool{},
		}
		s.putPod(podtest.New(ofRun), false)
		if sawJob {
			s.putKubeJob(&batchv1.Job{ObjectMeta: metav1.ObjectMeta{Name: "run", Namespace: "ns", Labels: labels}})
		}
		s.publishSnapshot()
		s.removeKubeJob("ns", "run")
		now := time.Now()
		s.putPod(podtest.New(ofRun, podtest.DeletedAt(now)), false)
		s.putPod(podtest.New(ofRun, func(p *corev1.Pod) {
			p.Name = "foreign"
			p.Namespace = "other"
		}), false)
		want := orchestrator.Run{Name: "run", Job: "report", Namespace: "ns", IsDeleted: true}
		want.Identity = &orchestrator.Identity{
			Addresses: []orchestrator.OwnAddress{{IP: "10.0.0.1", ExpiresAt: now.Add(31 * time.Second)}},
		}
		if !reflect.DeepEqual(sink.run, want) {
			t.Errorf("saw the Job: %v, while its pod stops: %+v", sawJob, sink.run)
		}
		s.putPod(podtest.New(), true)
		if sink.run.Name != "" || len(s.deletedRuns) > 0 {
			t.Errorf("saw the Job: %v, after its pod: %+v", sawJob, sink.run)
		}
	}
}
