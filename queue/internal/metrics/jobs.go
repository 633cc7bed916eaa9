package metrics

import (
	"encoding/hex"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	jobfsm "github.com/slimfaas/slimfaas/queue/internal/fsm/job"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxScheduleSeries limits how many job schedules get their own time series. Schedules beyond the limit are
// omitted.
const maxScheduleSeries = 1_000

func newJobDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"job"}, nil)
}

func newScheduleDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help+" Reported only by the queue's leader, for the first 1000 schedules.",
		[]string{"job", "schedule", "id"}, nil)
}

// A run is one execution of a job. For each job, the exported series satisfy accepted + fired = succeeded +
// failed + cancelled + queued + running, where accepted runs were requested by callers and fired runs were
// started by schedules. A "place" in the help texts is one of the job's concurrency slots.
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

	scheduleLastSuccess = newScheduleDesc("slimfaas_job_schedule_last_success_timestamp_seconds",
		"Unix time of the schedule's last successful run, or 0 if none has succeeded.")
	scheduleOverdue = newScheduleDesc("slimfaas_job_schedule_overdue_seconds",
		"Seconds for which a successful run of the schedule has been overdue, or 0 if the latest run succeeded or is still "+
			"running.")

	jobDescs = []*prometheus.Desc{
		runsAccepted, runsStartedBySchedule, runsSucceeded, runsFailed, runsCancelled, runsQueued, runsRunning,
		runWaitSeconds,
		scheduleLastSuccess, scheduleOverdue,
	}
)

// jobSnapshot is a consistent copy of the jobs' state.
type jobSnapshot struct {
	countsByJob map[string]runCounts
	schedules   []scheduleSnapshot
}

// runCounts holds the cumulative counters of one job, and how many of its runs are now queued and running.
type runCounts struct {
	jobfsm.Counts
	queued, running int
}

// scheduleSnapshot is a copy of the state of one schedule. lastSuccessEndUnixMs is when its latest successful
// run ended, and lastSuccessDueUnixMs is the time for which that run was scheduled. If no run has succeeded,
// the former is 0 and the latter is the time at which the schedule took effect.
type scheduleSnapshot struct {
	job, id                                    string
	definition                                 []byte // the job.Schedule, encoded as JSON
	lastSuccessEndUnixMs, lastSuccessDueUnixMs int64
	isLastRunActive                            bool
}

// snapshotJobs copies the counters of all jobs and, if withSchedules is set, the state of the schedules.
func snapshotJobs(m *fsm.Machine, withSchedules bool) (snapshot jobSnapshot) {
	snapshot.countsByJob = map[string]runCounts{}
	state := fsm.StateOf[*jobfsm.State](m)
	if state == nil {
		return snapshot
	}
	listedName := job.ListedNames(state.Config())
	for _, jobConfig := range state.Config().GetJobs() {
		// Start counters at 0, so that the first increase is visible.
		snapshot.countsByJob[listedName(jobConfig.GetName())] = runCounts{}
	}
	for storedName, j := range state.Jobs() {
		name := listedName(storedName)
		counts, isListed := snapshot.countsByJob[name] // removed jobs of several namespaces can share a name
		if !isListed && name != job.ShortName(name) && j.UnfinishedCount()+len(j.Finished) == 0 {
			continue // namespaces that come and go must not leave series behind
		}
		counts.Add(j.Counts)
		counts.queued += len(j.Queued)
		counts.running += len(j.Active)
		snapshot.countsByJob[name] = counts
	}
	if !withSchedules {
		return snapshot
	}
	for _, sched := range state.Schedules()[:min(maxScheduleSeries, len(state.Schedules()))] {
		snapshot.schedules = append(snapshot.schedules, scheduleSnapshot{
			job: listedName(sched.GetJob()), id: hex.EncodeToString(sched.GetId()), definition: sched.GetSchedule(),
			lastSuccessEndUnixMs: sched.GetSucceededUnixMs(), lastSuccessDueUnixMs: sched.GetDoneUnixMs(),
			isLastRunActive: state.LastRun(sched).GetState() == wire.JobRunState_JOB_RUN_STATE_BEGUN,
		})
	}
	return snapshot
}

// collect sends the metrics of all jobs and schedules to out. A schedule is overdue from its first due time
// after the last successful run, unless a run is in progress.
func (s jobSnapshot) collect(out chan<- prometheus.Metric, now time.Time) {
	for name, c := range s.countsByJob {
		// Counts.Accepted includes the runs that schedules started, but the metric does not.
		for d, n := range map[*prometheus.Desc]uint64{
			runsAccepted: c.Accepted - c.Scheduled, runsStartedBySchedule: c.Scheduled, runsSucceeded: c.Succeeded,
			runsFailed:    c.Failed,
			runsCancelled: c.Cancelled,
		} {
			out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), name)
		}
		out <- prometheus.MustNewConstMetric(runsQueued, prometheus.GaugeValue, float64(c.queued), name)
		out <- prometheus.MustNewConstMetric(runsRunning, prometheus.GaugeValue, float64(c.running), name)
		// Started counts the runs whose first attempt has begun, and TotalWaitMs sums how long they waited
		// for it.
		out <- prometheus.MustNewConstSummary(runWaitSeconds, c.Started, float64(c.TotalWaitMs)/1000, nil, name)
	}
	for i := range s.schedules {
		sched := &s.schedules[i]
		schedule, err := job.ParseSchedule(sched.definition)
		if err != nil {
			continue // not expected, because the definition was validated before it was stored
		}
		overdueSeconds := 0.0
		// Check validates the schedule and returns its cron expression in parsed form. The field
		// schedule.Schedule, used as a label below, is the same expression as text.
		if cronSchedule, err := schedule.Check(); err == nil && !sched.isLastRunActive {
			if nextDueAt := cronSchedule.Next(time.UnixMilli(sched.lastSuccessDueUnixMs)); !nextDueAt.IsZero() {
				overdueSeconds = max(0, now.Sub(nextDueAt).Seconds())
			}
		}
		out <- prometheus.MustNewConstMetric(scheduleLastSuccess, prometheus.GaugeValue,
			float64(sched.lastSuccessEndUnixMs)/1000,
			sched.job, schedule.Schedule, sched.id)
		out <- prometheus.MustNewConstMetric(scheduleOverdue, prometheus.GaugeValue, overdueSeconds, sched.job,
			schedule.Schedule, sched.id)
	}
}
