package job

import (
	"errors"
	"strings"
	"testing"
)

func TestWarningsForUnknownAnnotations(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{
		"SlimFaas/Schedule":         "did you mean SlimFaas/Schedules?",
		"SlimFaas/NumberParalelJob": "did you mean SlimFaas/NumberParallelJob?",
		"SlimFaas/Colour":           "is ignored",
		"SlimFaas/\x1b[31mColour":   `SlimFaas/\x1b[31mColour is no`,
		"SlimFaas/Schedules":        "",
		"example.com/anything":      "",
	} {
		got := strings.Join(Warnings(map[string]string{key: "x", AnnotationJob: "true"}), "\n")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("Warnings() for the annotation %q = %q, want %q", key, got, want)
		}
	}
}

func TestUnknownScheduleFieldIsAnError(t *testing.T) {
	t.Parallel()
	for fields, want := range map[string]string{
		`"tz":"Asia/Kolkata"`:                             "tz: unknown field; a schedule has Args,",
		`"Environments":[{"Name":"A","Text":"1"}]`:        "Text: unknown field",
		`"timezone":"Europe/Rome","Id":"1","Problem":"x"`: "",
	} {
		list := `[{"Schedule":"0 3 * * *",` + fields + `}]`
		_, _, requestErr := ParseSchedules([]byte(list))
		c, errs := Configuration{}.WithAnnotations(map[string]string{AnnotationSchedules: list})
		for _, err := range []error{requestErr, errors.Join(errs...)} {
			if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
				t.Errorf("error for %s = %v, want %q", list, err, want)
			}
		}
		if len(c.Schedules) != 1 {
			t.Errorf("the annotation %s gives %d schedules, want 1", list, len(c.Schedules))
		}
	}
}

func TestMisspelledScheduleFieldIsRejected(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]string{
		`{"Schedule":"0 3 * * *","TimeZon":"Europe/Paris"}`:                   "did you mean TimeZone?",
		`{"Schedule":"0 3 * * *","Arguments":["x"],"timezone":"Europe/Rome"}`: "", // no similar field; case is ignored
		`{"Schedule":"@daily","Arg":["x"]}`:                                   "did you mean Args?",
	} {
		if _, err := ParseSchedule([]byte(body)); (err == nil) != (want == "") {
			t.Errorf("ParseSchedule(%s) = %v, want an error: %t", body, err, want != "")
		} else if err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("ParseSchedule(%s) = %v, want an error with %q", body, err, want)
		}
	}
}
