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

func newJobCatalog(t *testing.T, jobs map[string]job.Configuration) *wire.JobConfigure {
	t.Helper()
	catalog := &wire.JobConfigure{}
	for name, c := range jobs {
		c, problems := c.Complete()
		text, err := json.Marshal(c)
		if err != nil || len(problems) > 0 {
			t.Fatal(err, problems)
		}
		catalog.Jobs = append(catalog.Jobs, &wire.JobConfiguration{Name: name, Configuration: text})
	}
	return catalog
}

func TestFillScheduleDetails(t *testing.T) {
	catalog := newJobCatalog(t, map[string]job.Configuration{
		"daisy":     {Image: "img:1", BackoffLimit: new(4), Visibility: job.Private},
		job.Default: {Image: "img:0", BackoffLimit: new(5)},
	})
	const inside, outside = wire.CallerKind_CALLER_KIND_INTERNAL, wire.CallerKind_CALLER_KIND_OUTSIDE
	future := time.Now().Add(time.Hour)
	for _, c := range []struct {
		name              string
		schedule          *wire.JobSchedule
		wantText, problem string
	}{
		{"unset field comes from the job", &wire.JobSchedule{
			Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *"}`), CallerKind: inside,
		}, `"BackoffLimit":4`, ""},
		{"set field overrides the job", &wire.JobSchedule{
			Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *","BackoffLimit":1}`), CallerKind: inside,
		}, `"BackoffLimit":1`, ""},
		{"it has not begun", &wire.JobSchedule{
			Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *"}`), LastUnixMs: future.UnixMilli(),
		}, future.UTC().Format(time.RFC3339), ""},
		{"the job is private now", &wire.JobSchedule{
			Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *"}`), CallerKind: outside,
		}, "", job.ErrPrivate.Error()},
		{"the image is no longer allowed", &wire.JobSchedule{
			Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *","Image":"img:2"}`), CallerKind: inside,
		}, "", "Image"},
		{"a configured schedule may use any image", &wire.JobSchedule{
			Job: "daisy", Schedule: []byte(`{"Schedule":"0 0 * * *","Image":"img:2"}`), Configured: true,
		}, "img:2", ""},
		{"no fallback to Default for a deleted job", &wire.JobSchedule{
			Job: "rose", Schedule: []byte(`{"Schedule":"0 0 * * *"}`), CallerKind: inside,
		}, `"Schedule":"0 0 * * *"`, "no job rose any more"},
	} {
		fillScheduleDetails(catalog, []*wire.JobSchedule{c.schedule})
		if !strings.Contains(string(c.schedule.GetSchedule()), c.wantText) ||
			!strings.Contains(c.schedule.GetProblem(), c.problem) || (c.problem == "") != (c.schedule.GetProblem() == "") {
			t.Errorf("%s: %s, problem %q", c.name, c.schedule.GetSchedule(), c.schedule.GetProblem())
		}
	}
}

// A changed schedule under the same key continues from its predecessor if both are due at the same times.
func TestNewScheduleReplacesOneWithSameTiming(t *testing.T) {
	newSchedule := func(id byte, text string) *wire.JobSchedule {
		return &wire.JobSchedule{Id: []byte{id}, Job: "daisy", Schedule: []byte(text)}
	}
	const (
		night, noon = `{"Schedule":"0 3 * * *"}`, `{"Schedule":"0 12 * * *"}`
		paris       = `{"Schedule":"0 3 * * *","TimeZone":"Europe/Paris"}`
	)
	existing := []*wire.JobSchedule{newSchedule(1, night), newSchedule(2, paris), newSchedule(3, night)}
	since := newSchedule(8, night)
	since.LastUnixMs = 5
	put := []*wire.JobSchedule{
		newSchedule(1, night), newSchedule(4, `{"Schedule":"0 3 * * *","Args":["2"]}`),
		newSchedule(5, `{"Schedule":"0 3 * * *","TimeZone":"Europe/Paris","Args":["2"]}`), newSchedule(6, noon),
		newSchedule(7, night), since,
	}
	linkReplacedSchedules(put, existing)
	var got []byte
	for _, schedule := range put {
		got = append(got, append(schedule.GetReplaces(), 0)[0])
	}
	if want := []byte{0, 3, 2, 0, 0, 0}; !bytes.Equal(got, want) {
		t.Errorf("replaced IDs are %v, want %v", got, want)
	}
}
