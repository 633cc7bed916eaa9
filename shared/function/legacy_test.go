package function

import "testing"

func TestCodesOfOlderPrograms(t *testing.T) {
	t.Parallel()
	for instance, want := range map[string]Condition{
		"none":  {},
		"1-42":  {CauseCrashed, 3, `exit status 1, last error: "a crash 9"; crash 3, restarting in 4s`},
		"2-43":  {CauseStartTimeout, 1, "start timed out: not ready for 2m; crash 1, restarting in 1s"},
		"3-44":  {CauseOther, 0, "GET /crash-reports/health returned 503"},
		"abc-1": {CauseCrashed, 2, "it exited with code 1 and is being restarted; crash 2; see docker logs crash-db"},
		"uid/4": {CauseCrashed, 5, "container app: CrashLoopBackOff (it exited with code 1): back-off 40s"},
		"uid/0": {CauseOther, 0, "containers with unready status: [app crash-reporter]"},
	} {
		if got := (Condition{Detail: want.Detail}).OrLegacy(instance); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	for text, want := range map[string]ReasonCode{
		"it was active within its idle time":                 CodeIdle,
		"an operator asked for 0, but calls are in progress": CodeSleepRequested,
		"an operator asked for 2":                            "",
	} {
		if got := ReasonCode("").OrLegacy(text); got != want {
			t.Errorf("%q has the code %q, want %q", text, got, want)
		}
	}
}
