package rpc

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func setupOf(t *testing.T, jobs map[string]job.Configuration) *wire.JobConfigure {
	t.Helper()
	setup := &wire.JobConfigure{}
	for name, c := range jobs {
		c, faults := c.Complete()
		text, err := json.Marshal(c)
		if err != nil || len(faults) > 0 {
			t.Fatal(err, faults)
		}
		setup.Jobs = append(setup.Jobs, &wire.JobConfiguration{Name: name, Configuration: text})
	}
	return setup
}

func TestWhatCallersSeeOfASchedule(t *testing.T) {
	setup := setupOf(t, map[string]job.Configuration{
		"daisy": {Image: "img:1", BackoffLimit: new(4), Visibility: job.Private}, job.Default: {Image: "img:0", BackoffLimit: new(5)},
	})
	const inside, outside = wire.CallerKind_CALLER_KIND_INTERNAL, wire.CallerKind_CALLER_KIND_OUTSIDE
	future := time.Now().Add(time.Hour)
	for _, c := range []struct {
		name          string
		one           *wire.JobSchedule
		says, problem string
	}{
		{"what is left open comes from the configuration", &wire.JobSchedule{Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *"}`), CallerKind: inside}, `"BackoffLimit":4`, ""},
		{"what is not, does not", &wire.JobSchedule{Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *","BackoffLimit":1}`), CallerKind: inside}, `"BackoffLimit":1`, ""},
		{"it has not begun", &wire.JobSchedule{Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *"}`), LastUnixMs: future.UnixMilli()}, future.UTC().Format(time.RFC3339), ""},
		{"the job is private now", &wire.JobSchedule{Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *"}`), CallerKind: outside}, "", job.ErrPrivate.Error()},
		{"the image is allowed no more", &wire.JobSchedule{Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *","Image":"img:2"}`), CallerKind: inside}, "", "Image"},
		{"the configuration itself may name it", &wire.JobSchedule{Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *","Image":"img:2"}`), Configured: true}, "img:2", ""},
		{"Default does not stand in for a job that has gone", &wire.JobSchedule{Job: "rose", Schedule: []byte(`{"Schedule":"0 0 * * *"}`), CallerKind: inside}, `"Schedule":"0 0 * * *"`, "no job rose any more"},
	} {
		complete(setup, []*wire.JobSchedule{c.one})
		if !strings.Contains(string(c.one.GetSchedule()), c.says) || !strings.Contains(c.one.GetProblem(), c.problem) || (c.problem == "") != (c.one.GetProblem() == "") {
			t.Errorf("%s: %s, problem %q", c.name, c.one.GetSchedule(), c.one.GetProblem())
		}
	}
}

// A schedule that says something new under its key goes on from where the one before was, if it is due at the same
// times.
func TestWhichScheduleFollowsWhich(t *testing.T) {
	one := func(id byte, text string) *wire.JobSchedule {
		return &wire.JobSchedule{Id: []byte{id}, Job: "daisy", Schedule: []byte(text)}
	}
	const (
		night, noon = `{"Schedule":"0 3 * * *"}`, `{"Schedule":"0 12 * * *"}`
		paris       = `{"Schedule":"0 3 * * *","TimeZone":"Europe/Paris"}`
	)
	before := []*wire.JobSchedule{one(1, night), one(2, paris), one(3, night)}
	since := one(8, night)
	since.LastUnixMs = 5
	put := []*wire.JobSchedule{
		one(1, night), one(4, `{"Schedule":"0 3 * * *","Args":["2"]}`),
		one(5, `{"Schedule":"0 3 * * *","TimeZone":"Europe/Paris","Args":["2"]}`), one(6, noon), one(7, night), since,
	}
	succeed(put, before)
	var got []byte
	for _, one := range put {
		got = append(got, append(one.GetReplaces(), 0)[0])
	}
	if want := []byte{0, 3, 2, 0, 0, 0}; !bytes.Equal(got, want) {
		t.Errorf("they follow %v, want %v", got, want)
	}
}
