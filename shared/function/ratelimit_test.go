package function

import (
	"testing"
	"time"
)

func TestRateLimit(t *testing.T) {
	const invalid = -1
	for value, want := range map[string]time.Duration{
		`"100/1m"`: 600 * time.Millisecond, `"5/s"`: 200 * time.Millisecond, `"24 / 1d"`: time.Hour,
		`"2/minute"`: 30 * time.Second, `"3/1s"`: 333333334, `null`: 0, `""`: 0,
		`5`: invalid, `"5"`: invalid, `"5/"`: invalid, `"5/60"`: invalid, `"0/1s"`: invalid, `"-1/1s"`: invalid,
		`"1/0s"`: invalid, `"1/-1s"`: invalid, `"0.5/1s"`: invalid, `"1/32d"`: invalid, `"5/1s",`: invalid,
	} {
		spec, problems := Parse("f", map[string]string{AnnotationConfiguration: `{"DefaultAsync":{"RateLimit":` + value + `}}`})
		spec, _ = Decode(Encode(spec))
		got, isValid := spec.Configuration.DefaultAsync.RateLimit.Interval()
		if got != max(want, 0) || isValid != (want != invalid) || isValid != (len(problems) == 0) {
			t.Errorf("%s: %s, valid %t, problems %v", value, got, isValid, problems)
		}
	}
}
