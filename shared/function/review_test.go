package function

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// annotationsOfLines reads lines of the form "Name: value".
func annotationsOfLines(lines string) map[string]string {
	annotations := map[string]string{}
	for line := range strings.SplitSeq(lines, "\n") {
		name, value, _ := strings.Cut(line, ": ")
		annotations[annotationPrefix+name] = value
	}
	return annotations
}

func TestOnlyReviewWarnsOfSurprisingDefaults(t *testing.T) {
	const trigger = `Scale: {"Triggers":[{"Query":"x","Threshold":1}],"Behavior":`
	const everyFiveMinutes = `Schedules: [{"Schedule":"*/5 * * * *","Path":"/"}]`
	const byQueue = `Scale: {"ReplicaMax":5,"Target":{"QueueSeconds":9}}`
	for _, c := range [][2]string{
		{`Configuration: {"DefaultAsync":{"TimeoutRetries":[2,"4s",8]}}`, "503"},
		{`Configuration: {"DefaultAsync":{"HttpStatusRetries":[504,500,502,503]}}`, "503"},
		{`Configuration: {"DefaultAsync":{"TimeoutRetries":["1h"]}}`, ""},
		{`NoWakePaths: GET:/health`, "/health is a prefix that also matches /health-other"},
		{`NoWakePaths: /health=200,/ping=503,/assets/,/robots.txt,WS:/`, ""},
		{`Schedule: {"Default":{"WakeUp":["08:00"]}}`, "London"},
		{`Schedule: {"TimeZoneID":"GB","Default":{"WakeUp":["08:00"]}}`, ""},
		{trigger + `{"ScaleDown":{}}}`, "window is 0"},
		{trigger + `{"ScaleUp":{},"ScaleDown":{"StabilizationWindowSeconds":0}}}`, ""},
		{`Scale: {"Target":{"Concurrency":1},"Behavior":{"ScaleDown":{}}}`, ""},
		{byQueue, "only 10 async calls"},
		{byQueue + "\nNumberParallelRequest: 10", ""},
		{byQueue + "\nNumberParallelRequestPerPod: 2", ""},
		{everyFiveMinutes, "never sleeps; lower SlimFaas/IdleTimeout"},
		{everyFiveMinutes + "\nTimeoutSecondBeforeSetReplicasMin: 1h", "lower SlimFaas/TimeoutSecond"},
		{everyFiveMinutes + "\nIdleTimeout: 1m", ""},
		{everyFiveMinutes + "\nReplicasMin: 1", ""},
		{`Schedules: [{"Schedule":"*/10 * * * *","Path":"/"},{"Schedule":"5-55/10 * * * *","Path":"/"}]`, "never sleeps"},
		{`Schedules: [{"Schedule":"0,1 3 * * *","Path":"/"}]`, ""},
	} {
		annotations := annotationsOfLines(c[0])
		problems, warnings := Review("shop", annotations)
		if got := strings.Join(warnings, "\n"); !strings.Contains(got, c[1]) || (got == "") != (c[1] == "") {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
		if others := append(problems.Strings(), Warnings("shop", annotations)...); len(others) > 0 {
			t.Errorf("%s: problems of Review() and results of Warnings() = %q, want none", c[0], others)
		}
	}
}

func TestPatternThatIsComparedLiterallyIsReported(t *testing.T) {
	for lines, want := range map[string]string{
		"AsyncPaths: /hooks/*":                                            "a prefix such as /hooks/,",
		"AsyncPaths: /hooks/:id/paid=200":                                 "a prefix such as /hooks/,",
		"AsyncPaths: /hooks\nAsyncExcept: /hooks/{id}?a":                  "AsyncExcept",
		"NoWakePaths: GET:*.png":                                          "list each path",
		"NoWakePaths: /:/timeline":                                        "",
		"NoWakePaths: /status?probe=1":                                    "literally",
		"NoWakeUserAgents: *bot*":                                         "literally",
		"SubscribeEvents: Private:order.*":                                "each event",
		"SubscribeEvents: order.#":                                        "each event",
		"AsyncPaths: /hooks/,/v1/items:batch,/my hooks,/a%2A,/orders;v=2": "",
		"AsyncPaths: /hooks\nAsyncExcept: ?validationToken":               "",
		"SubscribeEvents: s3:ObjectCreated:Put":                           "",
	} {
		got := strings.Join(Warnings("shop", annotationsOfLines(lines+"\nHost: shop.example.com")), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: warnings = %q, want %q", lines, got, want)
		}
	}
}

func TestRepeatedJSONFieldIsReported(t *testing.T) {
	for lines, want := range map[string]string{
		`Configuration: {"DefaultAsync":{"HttpTimeout":9},"DefaultAsync":{}}`:               "Configuration.DefaultAsync is repeated",
		`Scale: {"Target":{"Concurrency":1,"Concurrency":2}}`:                               "Target.Concurrency is repeated",
		`Schedules: [{"Schedule":"0 3 * * *","Path":"/a","Path":"/b"}]`:                     "Path is repeated",
		`Configuration: {"DefaultAsync":{"HttpTimeout":9},"DefaultSync":{"HttpTimeout":9}}`: "",
	} {
		got := strings.Join(Warnings("shop", annotationsOfLines(lines)), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: warnings = %q, want %q", lines, got, want)
		}
	}
}

func TestQuotedNumberMeansTheNumber(t *testing.T) {
	const lines = `Configuration: {"DefaultAsync":{"HttpTimeout":"600","TimeoutRetries":["0","5"],"HttpStatusRetries":["500"]}}
Scale: {"ReplicaMax":"5","Target":{"QueueSeconds":"1.5"},"Triggers":[{"Query":"x","Threshold":"0.5"}]}`
	got, problems := Parse("shop", annotationsOfLines(lines))
	want, _ := Parse("shop", annotationsOfLines(regexp.MustCompile(`"([\d.]+)"`).ReplaceAllString(lines, "$1")))
	if len(problems) > 0 || string(Encode(got)) != string(Encode(want)) {
		t.Errorf("Parse() with quoted numbers = %s, %v, want %s", Encode(got), problems, Encode(want))
	}
	for _, threshold := range []string{`"NaN"`, `"Inf"`, `""`, `"5m"`, `true`} {
		annotations := annotationsOfLines(`Scale: {"Triggers":[{"Query":"x","Threshold":` + threshold + `}]}`)
		if _, problems := Parse("shop", annotations); len(problems) != 1 {
			t.Errorf("problems with the threshold %s = %v, want one", threshold, problems)
		}
	}
}

func TestInvalidScheduledCallSparesFunctionAndOtherEntries(t *testing.T) {
	want := []ScheduledCall{{Schedule: "0 3 * * *", TimeZone: "UTC", Method: "POST", Path: "/a?b=c"}}
	for _, c := range [][2]string{
		{`"Schedule":"61 * * * *"`, "minute"},
		{`"Schedule":null`, "cron expression"},
		{`"TimeZone":"Mars"`, "IANA"},
		{`"TimeZon":"UTC"`, "the name TimeZone"},
		{`"Path":"cleanup"`, "begins with /"},
		{`"Path":"//example.com/"`, "begins with /"},
		{`"Path":"/a\r\nb"`, "percent-encoded"},
		{`"Path":"/%zz"`, "percent-encoded"},
		{`"Method":"CONNECT"`, "one of POST"},
		{`"Since":"today"`, "a time"},
		{`"ConcurrencyPolicy":"Allow"`, "Forbid"},
		{`"Headers":{"Authorization":"secret"}`, "no headers"},
	} {
		entry := c[0]
		for name, value := range map[string]string{`"Schedule":`: `"@daily"`, `"Path":`: `"/x"`} {
			if !strings.HasPrefix(c[0], name) {
				entry += "," + name + value
			}
		}
		annotations := annotationsOfLines(`Schedules: [{` + entry + `},{"schedule":"0 3 * * *","path":"/a?b=c"}]`)
		spec, problems := Parse("shop", annotations)
		if len(problems) > 0 {
			t.Errorf("%s: problems of Parse() = %v, want none", c[0], problems)
		}
		if !slices.Equal(spec.ScheduledCalls, want) {
			t.Errorf("%s: ScheduledCalls = %+v, want %+v", c[0], spec.ScheduledCalls, want)
		}
		problems, _ = Review("shop", annotations)
		got := strings.Join(Warnings("shop", annotations), "\n")
		if !strings.Contains(got, c[1]) || strings.Contains(got, "secret") || got != problems.Error() {
			t.Errorf("%s: warning %q and problem %q, want %q", c[0], got, problems, c[1])
		}
	}
}

func TestSchedulesWithoutEffectAreReported(t *testing.T) {
	for _, c := range [][2]string{
		{`Schedules: [{"Schedule":"@daily","Args":["a"]}]`, "needs a Path"},
		{`Schedules: {"Default":{"WakeUp":["08:00"]}}`, "use SlimFaas/Schedule"},
		{`Schedules: [{"Schedule":"@daily","Path":"/"},]`, "a JSON array"},
		{`Schedules: [{"Schedule":"@daily","Path":"/"}]` + "\nListen: 5432/tcp", "only TCP ports"},
		{`Schedule: [{"Schedule":"@daily","Path":"/"}]`, "use SlimFaas/Schedules"},
		{`Schedule: {"Schedule":"0 3 * * *","Path":"/"}`, "use SlimFaas/Schedules"},
	} {
		spec, _ := Parse("shop", annotationsOfLines(c[0]))
		got := strings.Join(Warnings("shop", annotationsOfLines(c[0])), "\n")
		if len(spec.ScheduledCalls) > 0 || !strings.Contains(got, c[1]) {
			t.Errorf("%s: %v and %q, want %q", c[0], spec.ScheduledCalls, got, c[1])
		}
	}
}

func TestShortNameOfIdleTimeout(t *testing.T) {
	for _, c := range []struct {
		lines             string
		seconds, warnings int
	}{
		{"IdleTimeout: 2m", 120, 0},
		{"IdleTimeout: 0", 0, 0},
		{"IdleTimeout: never", 300, 1},
		{"IdleTimeout: 2m\nTimeoutSecondBeforeSetReplicasMin: 300", 300, 1},
		{"IdleTimeout: 2m\nTimeoutSecondBeforeSetReplicasMin: 120", 120, 0},
	} {
		spec, problems := Parse("shop", annotationsOfLines(c.lines))
		warnings := Warnings("shop", annotationsOfLines(c.lines))
		if got := spec.TimeoutSecondBeforeSetReplicasMin; got != c.seconds {
			t.Errorf("%q: TimeoutSecondBeforeSetReplicasMin = %d, want %d", c.lines, got, c.seconds)
		}
		if len(problems) > 0 {
			t.Errorf("%q: problems of Parse() = %v, want none", c.lines, problems)
		}
		if len(warnings) != c.warnings {
			t.Errorf("%q: Warnings() = %q, want %d of them", c.lines, warnings, c.warnings)
		}
	}
}

func TestNoWakePathWithStatus(t *testing.T) {
	spec, _ := Parse("shop", annotationsOfLines("NoWakePaths: /Health=200,GET:/ping=204,/mcp=503,/old,/orders;v=200"))
	for _, c := range []struct {
		method, path string
		wakes        bool
		status       int
	}{
		{"GET", "/health", false, 200},
		{"HEAD", "/health/live", false, 200},
		{"OPTIONS", "/health", false, 200},
		{"OPTIONS", "/mcp", false, 0},
		{"POST", "/health", false, 0},
		{"GET", "/healthy-recipes", true, 0},
		{"GET", "/ping", false, 204},
		{"HEAD", "/ping", true, 0},
		{"GET", "/mcp", false, 0},
		{"GET", "/mcp2", true, 0},
		{"GET", "/older", false, 0},
		{"GET", "/orders;v=200", false, 0},
	} {
		if status := spec.AsleepStatusFor(c.method, c.path, ""); status != c.status {
			t.Errorf("AsleepStatusFor(%s, %q) = %d, want %d", c.method, c.path, status, c.status)
		}
		if wakes := spec.Wakes(c.method, c.path, ""); wakes != c.wakes {
			t.Errorf("Wakes(%s, %q) = %v, want %v", c.method, c.path, wakes, c.wakes)
		}
	}
}
