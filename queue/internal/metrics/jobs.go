package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/shared/job"
)

func newJobDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"job"}, nil)
}

// For each job, the exported series satisfy accepted + fired = succeeded + failed + cancelled + queued + running, where
// accepted runs were requested by callers and fired runs were started by schedules. A "place" in the help texts is one
// of the job's concurrency slots.
var (
	runsAccepted          = newJobDesc("slimfaas_job_accepted_total", "Job runs created by API requests.")
	runsStartedBySchedule = newJobDesc("slimfaas_job_fired_total", "Job runs created by schedules.")
	runsSucceeded         = newJobDesc("slimfaas_job_succeeded_total", "Job runs that succeeded.")
	runsFailed            = newJobDesc("slimfaas_job_failed_total", "Job runs that failed after all their attempts.")
	runsCancelled         = newJobDesc("slimfaas_job_cancelled_total", "Job runs that were cancelled.")
	runsQueued            = newJobDesc("slimfaas_job_queued",
		"Job runs waiting for a concurrency slot, their dependencies or their image.")
	runsRunning = newJobDesc("slimfaas_job_running",
		"Job runs that hold a concurrency slot, from just before they start until their result is known.")
	runWaitSeconds = newJobDesc("slimfaas_job_wait_seconds",
		"Time that job runs waited before their first attempt, in seconds.")

	jobDescs = []*prometheus.Desc{
		runsAccepted, runsStartedBySchedule, runsSucceeded, runsFailed, runsCancelled, runsQueued, runsRunning,
		runWaitSeconds,
	}
)

// jobSnapshot is a consistent copy of the jobs' state.
type jobSnapshot struct {
	countsByJob map[string]runCounts
}

// runCounts holds the cumulative counters of one job, and how many of its runs are now queued and running.
type runCounts struct {
	jobfsm.Counts
	queued, running int
}

// snapshotJobs copies the counters of the jobs that exist or have something stored. Until the function table is synced,
// it keeps those of removed jobs too, unless their namespaces may come and go.
func snapshotJobs(m *fsm.Machine, isSynced bool) (snapshot jobSnapshot) {
	snapshot.countsByJob = map[string]runCounts{}
	state := fsm.StateOf[*jobfsm.State](m)
	if state == nil {
		return snapshot
	}
	listedName := job.ListedNames(state.Config())
	isKept := map[string]bool{} // by listed name, which removed jobs of several namespaces can share
	for _, jobConfig := range state.Config().GetJobs() {
		name := listedName(jobConfig.GetName())
		isKept[name] = true
		snapshot.countsByJob[name] = runCounts{} // start counters at 0, so that the first increase is visible
	}
	for _, schedule := range state.Schedules() {
		if !schedule.GetConfigured() {
			isKept[listedName(schedule.GetJob())] = true
		}
	}
	for storedName, j := range state.Jobs() {
		name := listedName(storedName)
		hasRuns := j.UnfinishedCount()+len(j.Finished) > 0
		mayExist := !isSynced && name == job.ShortName(name)
		if !isKept[name] && !hasRuns && !mayExist {
			continue
		}
		counts := snapshot.countsByJob[name]
		counts.Add(j.Counts)
		counts.queued += len(j.Queued)
		counts.running += len(j.Active)
		snapshot.countsByJob[name] = counts
	}
	return snapshot
}

// collect sends the metrics of all jobs to out.
func (s jobSnapshot) collect(out chan<- prometheus.Metric) {
	for name, c := range s.countsByJob {
		// Counts.Accepted includes the runs that schedules started, but the metric does not.
		for d, n := range map[*prometheus.Desc]uint64{
			runsAccepted:          c.Accepted - c.Scheduled,
			runsStartedBySchedule: c.Scheduled,
			runsSucceeded:         c.Succeeded,
			runsFailed:            c.Failed,
			runsCancelled:         c.Cancelled,
		} {
			out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), name)
		}
		out <- prometheus.MustNewConstMetric(runsQueued, prometheus.GaugeValue, float64(c.queued), name)
		out <- prometheus.MustNewConstMetric(runsRunning, prometheus.GaugeValue, float64(c.running), name)
		out <- prometheus.MustNewConstSummary(runWaitSeconds, c.Started, float64(c.TotalWaitMs)/1000, nil, name)
	}
}
