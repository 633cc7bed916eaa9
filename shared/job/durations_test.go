package job

import "testing"

func TestDurationsWithUnits(t *testing.T) {
	t.Parallel()
	const argument = `{"ActiveDeadlineSeconds":"1m"}`
	c, errs := Configuration{}.WithAnnotations(map[string]string{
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
	configurations, errs := ParseConfigurations(`{"Configurations":{"daisy":{"ActiveDeadlineSeconds":"5m"}}}`)
	if len(errs) > 0 || *configurations["daisy"].ActiveDeadlineSeconds != 300 {
		t.Errorf("got %+v, %v", configurations, errs)
	}
	if _, errs := ParseConfigurations(`{"Configurations":{"daisy":{"ActiveDeadlineSeconds":"soon"}}}`); len(errs) != 1 {
		t.Errorf("an invalid time: got %v, want one error", errs)
	}
}
