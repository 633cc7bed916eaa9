package job

import "testing"

func TestTimesWithUnits(t *testing.T) {
	t.Parallel()
	const argument = `{"ActiveDeadlineSeconds":"1m"}`
	c, errs := Configuration{}.With(map[string]string{
		AnnotationActiveDeadline: "10m",
		AnnotationSchedules: `[{"Schedule":"0 8 * * *","Args":["{\"ActiveDeadlineSeconds\":\"1m\"}"],` +
			`"StartingDeadlineSeconds": "1h", "ttlSecondsAfterFinished":"2d"}]`,
	})
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	s := c.Schedules[0]
	if *c.ActiveDeadlineSeconds != 600 || *s.StartingDeadlineSeconds != 3600 || *s.TtlSecondsAfterFinished != 172800 ||
		s.Args[0] != argument {
		t.Errorf("got deadline %d and schedule %+v", *c.ActiveDeadlineSeconds, s)
	}
	all, errs := ParseConfigurations(`{"Configurations":{"daisy":{"ActiveDeadlineSeconds":"5m"}}}`)
	if len(errs) > 0 || *all["daisy"].ActiveDeadlineSeconds != 300 {
		t.Errorf("got %+v, %v", all, errs)
	}
	if _, errs := ParseConfigurations(`{"Configurations":{"daisy":{"ActiveDeadlineSeconds":"soon"}}}`); len(errs) != 1 {
		t.Errorf("an invalid time: got %v, want one error", errs)
	}
}
