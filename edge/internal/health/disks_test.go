package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestDiskWarningFollowsEffectiveLimit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		used, limit float64
		want        string
	}{
		{39, 50, ""},
		{41, 50, "41% full. The node rejects async calls at 50%"},
		{98.9, 99.4, ""},
		{99.1234, 99.4001, "99.12% full. The node rejects async calls at 99.4%"},
		{99.97559, 99.98169, "99.976% full. The node rejects async calls at 99.982%"},
		{100, 85, "100% full."},
	} {
		in := healthyInstallation()
		in.Processes[queueIndex].Status.Disk = &wire.DiskStatus{UsedPercent: c.used, RejectPercent: c.limit}
		got := ""
		if issues := checkDisks(in, time.Time{}).Issues; len(issues) > 0 {
			got = issues[0].Text + " " + issues[0].Reason
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%g%% of %g%%: %q, want %q", c.used, c.limit, got, c.want)
		}
	}
}

func TestSchedulesDoNotPassWhileQueueLacksSpace(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rejecting []string
		wantPass  bool
	}{
		{nil, true},
		{[]string{"follower-1"}, true},
		{[]string{"leader"}, false},
		{[]string{"follower-1", "follower-2"}, false},
	} {
		in := &Installation{QueueLeader: "leader", Schedules: &wire.ScheduleReport{Count: 1}}
		for _, name := range []string{"leader", "follower-1", "follower-2"} {
			status := &wire.ProcessStatus{Disk: &wire.DiskStatus{Rejecting: slices.Contains(c.rejecting, name)}}
			in.Processes = append(in.Processes, Process{Program: QueueNode, Name: name, Status: status})
		}
		check := checkSchedules(in, time.Time{})
		if got := strings.Contains(check.Summary, "none failing"); got != c.wantPass {
			t.Errorf("with full disks on %v, check = %+v, want it to pass: %t", c.rejecting, check, c.wantPass)
		}
	}
}

func TestFollowerThatCannotCatchUpIsReportedBelowTheLimit(t *testing.T) {
	t.Parallel()
	const obstacle = "the leader's snapshot does not fit"
	in := healthyInstallation()
	in.Processes[queueIndex].Status.Disk = &wire.DiskStatus{UsedPercent: 60, RejectPercent: 85, CatchUpObstacle: obstacle}
	issues := checkDisks(in, time.Time{}).Issues
	if len(issues) != 1 {
		t.Fatalf("issues = %+v, want one", issues)
	}
	if got := issues[0].Reason; !strings.Contains(got, obstacle) {
		t.Errorf("reason = %q, want it to contain %q", got, obstacle)
	}
}
