package statusview

import "testing"

func TestEditKeepsWhatItDoesNotChange(t *testing.T) {
	t.Parallel()
	for received, want := range map[string]string{
		`{"Command":"x","Facts":{"New":18446744073709551615},"New":null}`: `{"Facts":{"New":18446744073709551615,"Queued":2},"New":null}`,
		`{"Z":1, "Facts":{"Queued":2}}`:                                   `{"Z":1, "Facts":{"Queued":2}}`,
		`{"Facts":"another type"}`:                                        `{"Facts":"another type"}`,
	} {
		got := Edit([]byte(received), func(e *Explanation) {
			e.Command = ""
			e.Inputs.Queued = 2
		})
		if string(got) != want {
			t.Errorf("%s became %s, want %s", received, got, want)
		}
	}
}
