package function_test

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestConfiguration(t *testing.T) {
	t.Parallel()
	type sync = function.SyncConfiguration
	type retry = function.RetryConfiguration
	defaultRetries := retry{HttpTimeout: 120, TimeoutRetries: []int{2, 4, 8}, HttpStatusRetries: []int{500, 502, 503, 504}}
	for _, tt := range []struct {
		name, text  string
		want        function.Configuration
		wantProblem string
	}{
		{"null sections", `{"DefaultSync":null,"DefaultAsync":null,"DefaultPublish":null}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, ""},
		{"null lists", `{"DefaultAsync":{"HttpTimeout":5,"TimeoutRetries":null,"HttpStatusRetries":null}}`,
			function.Configuration{
				DefaultSync: sync{120},
				DefaultAsync: retry{
					HttpTimeout:       5,
					TimeoutRetries:    defaultRetries.TimeoutRetries,
					HttpStatusRetries: defaultRetries.HttpStatusRetries,
				},
				DefaultPublish: defaultRetries,
			}, ""},
		{"null", `null`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, ""},
		{"empty lists", `{"DefaultAsync":{"TimeoutRetries":[],"HttpStatusRetries":[]}}`, function.Configuration{
			DefaultSync: sync{120},
			DefaultAsync: retry{
				HttpTimeout:       120,
				TimeoutRetries:    []int{},
				HttpStatusRetries: []int{},
				OwnTimeouts:       true,
				OwnStatuses:       true,
			},
			DefaultPublish: defaultRetries,
		}, ""},
		{"all sections in multi-line JSON",
			"{\n\"DefaultSync\": {\"HttpTimeout\": " +
				"1},\t\"DefaultAsync\":{\"HttpTimeout\":2,\"TimeoutRetries\":[0],\"HttpStatusRetries\":[404]},\n" +
				"\"DefaultPublish\":{\"HttpTimeout\":3}}",
			function.Configuration{
				DefaultSync: sync{1},
				DefaultAsync: retry{
					HttpTimeout:       2,
					TimeoutRetries:    []int{0},
					HttpStatusRetries: []int{404},
					OwnTimeouts:       true,
					OwnStatuses:       true,
				},
				DefaultPublish: retry{
					HttpTimeout:       3,
					TimeoutRetries:    defaultRetries.TimeoutRetries,
					HttpStatusRetries: defaultRetries.HttpStatusRetries,
				},
			}, ""},
		{"202 completes the call", `{"DefaultAsync":{"WaitForCallback":false}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultPublish: defaultRetries,
			DefaultAsync: retry{
				HttpTimeout:       120,
				TimeoutRetries:    defaultRetries.TimeoutRetries,
				HttpStatusRetries: defaultRetries.HttpStatusRetries,
				NoCallback:        true,
			},
		}, ""},
		{"additional success statuses",
			`{"DefaultAsync":{"HttpStatusSuccess":[302,303]},"DefaultPublish":{"HttpStatusSuccess":[99]}}`,
			function.Configuration{
				DefaultSync:    sync{120},
				DefaultPublish: defaultRetries,
				DefaultAsync: retry{
					HttpTimeout:       120,
					TimeoutRetries:    defaultRetries.TimeoutRetries,
					HttpStatusRetries: defaultRetries.HttpStatusRetries,
					HttpStatusSuccess: []int{302, 303},
				},
			}, "from 100 to 999"},
		{"explicit WaitForCallback", `{"DefaultAsync":{"WaitForCallback":true}}`, function.Configuration{
			DefaultSync: sync{120},
			DefaultAsync: function.RetryConfiguration{
				HttpTimeout:       120,
				TimeoutRetries:    defaultRetries.TimeoutRetries,
				HttpStatusRetries: defaultRetries.HttpStatusRetries,
				AlwaysCallback:    true,
			},
			DefaultPublish: defaultRetries,
		}, ""},
		{"string instead of a boolean", `{"DefaultAsync":{"WaitForCallback":"false"}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "true or false, without quotes"},
		{"names in another case are unknown", `{"defaultsync":{"HttpTimeout":1},"DefaultSync":{"httpTimeout":2}}`,
			function.Configuration{DefaultSync: sync{120}, DefaultAsync: defaultRetries, DefaultPublish: defaultRetries}, ""},
		{"duplicate field", `{"DefaultSync":{"HttpTimeout":1},"DefaultSync":{"HttpTimeout":2}}`, function.Configuration{
			DefaultSync:    sync{2},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, ""},
		{"comment", `{/*x*/}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "expected JSON without comments"},
		{"trailing comma", `{"DefaultSync":{},}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "trailing commas"},
		{"trailing data", `{} {}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "unexpected data"},
		{"truncated", `{"DefaultSync":`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "unexpected end of input"},
		{"not an object", `[1]`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "a JSON object"},
		{"section of another type", `{"DefaultSync":7}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, `SlimFaas/Configuration.DefaultSync="7": expected a JSON object`},
		{"word for a number", `{"DefaultSync":{"HttpTimeout":"seven"}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, `HttpTimeout="\"seven\"": expected a whole number of seconds, at least 1`},
		{"decimal number", `{"DefaultSync":{"HttpTimeout":7.0}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "a whole number"},
		{"null number", `{"DefaultSync":{"HttpTimeout":null}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, `"null"`},
		{"zero timeout", `{"DefaultSync":{"HttpTimeout":0}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "at least 1"},
		{"negative retry", `{"DefaultAsync":{"TimeoutRetries":[1,-1]}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, `DefaultAsync.TimeoutRetries[1]="-1"`},
		{"status out of range", `{"DefaultPublish":{"HttpStatusRetries":[5]}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "from 100 to 999"},
		{"list of another type", `{"DefaultPublish":{"HttpStatusRetries":500}}`, function.Configuration{
			DefaultSync:    sync{120},
			DefaultAsync:   defaultRetries,
			DefaultPublish: defaultRetries,
		}, "a JSON array"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			spec, problems := function.Parse("f", map[string]string{"SlimFaas/Configuration": tt.text})
			if !reflect.DeepEqual(spec.Configuration, tt.want) {
				t.Errorf("got %+v\nwant %+v", spec.Configuration, tt.want)
			}
			checkProblem(t, problems, tt.wantProblem)
		})
	}
}

func TestRetrySchedule(t *testing.T) {
	t.Parallel()
	spec := mustParse(t, "Configuration", `{"DefaultAsync":{"HttpTimeout":3,"TimeoutRetries":[5,7]}}`)
	async := spec.Configuration.DefaultAsync
	if got := spec.MaxTries(); got != 3 {
		t.Errorf("MaxTries() = %d, want 3", got)
	}
	if got := async.Timeout(); got != 3*time.Second {
		t.Errorf("Timeout() = %v, want 3s", got)
	}
	if !async.RetriesStatus(504) {
		t.Error("RetriesStatus(504) = false, want true")
	}
	if async.RetriesStatus(501) {
		t.Error("RetriesStatus(501) = true, want false")
	}
	for tries, want := range map[int]time.Duration{0: 0, 1: 5 * time.Second, 2: 7 * time.Second, 3: 0} {
		if wait, more := async.RetryDelay(tries); wait != want || more != (want > 0) {
			t.Errorf("RetryDelay(%d) = %v, %t, want %v, %t", tries, wait, more, want, want > 0)
		}
	}
}

// A 429 or 503 response follows the user's retry settings only if the user has written settings that cover
// it.
func TestHasCustomRetries(t *testing.T) {
	t.Parallel()
	for text, want := range map[string][2]bool{ // results for 429 and 503
		`{}`:                              {false, false},
		`{"HttpTimeout":5}`:               {false, false},
		`{"TimeoutRetries":[2,4,8]}`:      {false, true}, // equal to the default, but set explicitly
		`{"TimeoutRetries":[]}`:           {false, true},
		`{"HttpStatusRetries":[429]}`:     {true, false},
		`{"HttpStatusRetries":[500,503]}`: {false, true},
		`{"HttpStatusRetries":[500]}`:     {false, false},
		`{"TimeoutRetries":[1],"HttpStatusRetries":[500,429]}`: {true, true},
	} {
		spec := mustParse(t, "Configuration", `{"DefaultAsync":`+text+`}`)
		c := spec.Configuration.DefaultAsync
		if got := [2]bool{c.HasCustomRetries(429), c.HasCustomRetries(503)}; got != want {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
		// An older scaler sends neither field.
		c.OwnTimeouts = false
		c.OwnStatuses = false
		if got := [2]bool{c.HasCustomRetries(429), c.HasCustomRetries(503)}; got != want &&
			text != `{"TimeoutRetries":[2,4,8]}` {
			t.Errorf("%s of an older scaler: %v, want %v", text, got, want)
		}
	}
}

func TestScale(t *testing.T) {
	t.Parallel()
	defaultUp := function.ScaleDirection{
		Policies: []function.Policy{
			{Type: "Percent", Value: 100, PeriodSeconds: 15}, {Type: "Pods", Value: 4, PeriodSeconds: 15},
		},
	}
	defaultDown := function.ScaleDirection{
		StabilizationWindowSeconds: 300,
		Policies:                   []function.Policy{{Type: "Percent", Value: 100, PeriodSeconds: 15}},
	}
	defaultBehavior := function.Behavior{ScaleUp: defaultUp, ScaleDown: defaultDown}
	three, thousand := 3, 1000
	noTriggers := []function.Trigger{}
	for _, tt := range []struct {
		name, text  string
		want        *function.Scale
		wantProblem string
	}{
		{"null", `null`, nil, ""},
		{"empty", `{}`, &function.Scale{Triggers: noTriggers, Behavior: defaultBehavior}, ""},
		{"nulls", `{"ReplicaMax":null,"ScrapeIntervalMilliseconds":null,"Triggers":null,"Behavior":null}`,
			&function.Scale{Triggers: noTriggers, Behavior: defaultBehavior}, ""},
		{"shortest scrape interval", `{"ReplicaMax":3,"ScrapeIntervalMilliseconds":1000}`, &function.Scale{
			ReplicaMax:                 &three,
			ScrapeIntervalMilliseconds: &thousand,
			Triggers:                   noTriggers,
			Behavior:                   defaultBehavior,
		}, ""},
		{"scrape interval too short", `{"ScrapeIntervalMilliseconds":999}`,
			&function.Scale{Triggers: noTriggers, Behavior: defaultBehavior}, "milliseconds from 1000 to 300000"},
		{"scrape interval too long", `{"ScrapeIntervalMilliseconds":300001}`,
			&function.Scale{Triggers: noTriggers, Behavior: defaultBehavior}, "milliseconds from 1000 to 300000"},
		{"truncated JSON", `{"Triggers":[`, nil, "unexpected end of input"},
		{"case-insensitive and numeric enum values",
			`{"Triggers":[{"MetricType":"VALUE","MetricName":"rps","Query":"q","Threshold":1.5},{"MetricType":0,"Query":"q","Threshold":2},{"MetricType":1,"Query":"q","Threshold":2}]}`,
			&function.Scale{
				Triggers: []function.Trigger{
					{MetricType: "Value", MetricName: "rps", Query: "q", Threshold: 1.5},
					{MetricType: "AverageValue", Query: "q", Threshold: 2},
					{MetricType: "Value", Query: "q", Threshold: 2},
				},
				Behavior: defaultBehavior,
			}, ""},
		{"unknown enum value", `{"Triggers":[{"MetricType":"Total","Query":"q","Threshold":1}]}`, &function.Scale{
			Triggers: []function.Trigger{{MetricType: "AverageValue", Query: "q", Threshold: 1}},
			Behavior: defaultBehavior,
		}, "AverageValue or Value"},
		{"defaults of a trigger", `{"Triggers":[{}]}`, &function.Scale{
			Triggers: []function.Trigger{{MetricType: "AverageValue"}},
			Behavior: defaultBehavior,
		}, ""},
		{"threshold too large", `{"Triggers":[{"Query":"q","Threshold":1e999}]}`, &function.Scale{
			Triggers: []function.Trigger{{MetricType: "AverageValue", Query: "q"}},
			Behavior: defaultBehavior,
		}, "a number"},
		{"external metrics source",
			`{"ScaleFromZero":true,"Sources":[{"Name":"mq","Url":"https://mq:9/metrics"}],"Triggers":[{"Query":"q","Threshold":1,"Source":"mq"}]}`,
			&function.Scale{
				ScaleFromZero: true,
				Sources:       []function.Source{{Name: "mq", URL: "https://mq:9/metrics"}},
				Behavior:      defaultBehavior,
				Triggers:      []function.Trigger{{MetricType: "AverageValue", Query: "q", Threshold: 1, Source: "mq"}},
			}, ""},
		{"a source with a password", `{"Sources":[{"Name":"mq","Url":"http://me:secret@mq/"}]}`,
			&function.Scale{Triggers: noTriggers, Behavior: defaultBehavior},
			`Sources[0].Url="\"…\"": expected an http or https URL without credentials`},
		{"two sources of one name", `{"Sources":[{"Name":"a","Url":"http://a"},{"Name":"a","Url":"http://b"}]}`,
			&function.Scale{
				Sources:  []function.Source{{Name: "a", URL: "http://a"}},
				Triggers: noTriggers,
				Behavior: defaultBehavior,
			}, "Sources[1].Name"},
		{"undeclared source", `{"Triggers":[{"Query":"q","Threshold":1,"Source":"x"}]}`,
			&function.Scale{
				Triggers: []function.Trigger{{MetricType: "AverageValue", Query: "q", Threshold: 1, Source: "x"}},
				Behavior: defaultBehavior,
			}, "the Name of one of Sources"},
		{"ScaleDown without a stabilization window", `{"Behavior":{"ScaleUp":{},"ScaleDown":{"Policies":[]}}}`,
			&function.Scale{
				Triggers: noTriggers,
				Behavior: function.Behavior{ScaleUp: defaultUp, ScaleDown: function.ScaleDirection{Policies: defaultDown.Policies}},
			}, ""},
		{"policies", `{"Behavior":{"ScaleDown":{"StabilizationWindowSeconds":7,"Policies":[{"Type":"pods"},{"Value":5,"PeriodSeconds":60}]}}}`,
			&function.Scale{
				Triggers: noTriggers,
				Behavior: function.Behavior{
					ScaleUp: defaultUp,
					ScaleDown: function.ScaleDirection{
						StabilizationWindowSeconds: 7,
						Policies:                   []function.Policy{{"Pods", 100, 15}, {"Percent", 5, 60}},
					},
				},
			}, ""},
		{"a target: no policies, and a window of a minute",
			`{"Target":{"Concurrency":8,"RequestsPerSecond":50,"QueueSeconds":10},"Mode":"Suggest","Behavior":{"ScaleDown":{"SelectPolicy":"disabled","Tolerance":0.1}}}`,
			&function.Scale{
				Target:   &function.Target{Concurrency: 8, RequestsPerSecond: 50, QueueSeconds: 10},
				Suggest:  true,
				Triggers: noTriggers,
				Behavior: function.Behavior{
					ScaleDown: function.ScaleDirection{StabilizationWindowSeconds: 60, SelectPolicy: "Disabled", Tolerance: 0.1},
				},
			}, ""},
		{"a target of 0", `{"Target":{"Concurrency":0}}`, &function.Scale{Triggers: noTriggers, Behavior: defaultBehavior},
			"Target.Concurrency"},
		{"a target below 0", `{"Target":{"QueueSeconds":-1}}`, &function.Scale{
			Triggers: noTriggers,
			Behavior: defaultBehavior,
		},
			"a number above 0"},
		{"target with ReplicaMax 0", `{"ReplicaMax":0,"Target":{"Concurrency":1}}`,
			&function.Scale{
				ReplicaMax: new(int),
				Target:     &function.Target{Concurrency: 1},
				Triggers:   noTriggers,
				Behavior:   function.Behavior{ScaleDown: function.ScaleDirection{StabilizationWindowSeconds: 60}},
			}, "ReplicaMax"},
		{"policy without a period", `{"Behavior":{"ScaleUp":{"Policies":[{"PeriodSeconds":0}]}}}`,
			&function.Scale{
				Triggers: noTriggers,
				Behavior: function.Behavior{
					ScaleUp:   function.ScaleDirection{Policies: []function.Policy{{"Percent", 100, 15}}},
					ScaleDown: defaultDown,
				},
			}, "Behavior.ScaleUp.Policies[0].PeriodSeconds"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			spec, problems := function.Parse("f", map[string]string{"SlimFaas/Scale": tt.text})
			if !reflect.DeepEqual(spec.Scale, tt.want) {
				t.Errorf("got %+v\nwant %+v", spec.Scale, tt.want)
			}
			checkProblem(t, problems, tt.wantProblem)
		})
	}
}

func TestDecodeOfAnOlderOrNewerRecord(t *testing.T) {
	t.Parallel()
	spec, err := function.Decode(
		[]byte(`{"ReplicasMin":2,"FromTheFuture":{"x":1},"Configuration":{"DefaultAsync":{"TimeoutRetries":[]}}}`))
	want := function.Default()
	want.ReplicasMin = 2
	want.Configuration.DefaultAsync.TimeoutRetries = []int{}
	if err != nil {
		t.Errorf("Decode() of a record with an unknown field: %v", err)
	}
	if !reflect.DeepEqual(spec, want) {
		t.Errorf("Decode() = %+v, want %+v", spec, want)
	}
	if _, err := function.Decode([]byte(`{`)); err == nil {
		t.Error("no error")
	}
}

// FuzzParse checks that no annotation makes Parse or Warnings panic, and that the result is within bounds and
// survives Encode and Decode.
func FuzzParse(f *testing.F) {
	f.Add("f", "1", "Private:/a,b", `{"DefaultAsync":{"TimeoutRetries":[1]}}`,
		`{"TimeZoneID":"Europe/Paris","Default":{"WakeUp":["07:00"],"ScaleDownTimeout":[{"Time":"7:5","Value":1}]}}`,
		`{"ReplicaMax":1,"Triggers":[{"Query":"q","Threshold":1}]}`)
	f.Add("", "-", ":,:", `null`, `{"Default":{"WakeUp":[null,7,"25:00"]}}`, `{"Behavior":{"ScaleUp":{"Policies":[{}]}}}`)
	f.Fuzz(func(t *testing.T, name, scalar, list, configuration, schedule, scale string) {
		annotations := map[string]string{
			"SlimFaas/Configuration": configuration, "SlimFaas/Schedule": schedule, "SlimFaas/Scale": scale,
			"SlimFaas/" + name: scalar,
		}
		for _, key := range []string{
			"ReplicasMin", "ReplicasAtStart", "TimeoutSecondBeforeSetReplicasMin", "NumberParallelRequest",
			"NumberParallelRequestPerPod", "ReplicasStartAsSoonAsOneFunctionRetrieveARequest", "DefaultVisibility",
			"DefaultTrust", "ProbeEarly", "Port",
		} {
			annotations["SlimFaas/"+key] = scalar
		}
		for _, key := range []string{"DependsOn", "SubscribeEvents", "PathsStartWithVisibility"} {
			annotations["SlimFaas/"+key] = list
		}
		spec, problems := function.Parse(name, annotations)
		_, _ = problems.Error(), function.Warnings(name, annotations)
		if spec.ReplicasMin < 0 || spec.NumberParallelRequest < 1 || spec.Port < 0 || spec.Port > math.MaxUint16 ||
			spec.Configuration.DefaultSync.HttpTimeout < 1 || spec.MaxTries() < 1 {
			t.Errorf("out of bounds: %+v", spec)
		}
		encoded := function.Encode(spec)
		decoded, err := function.Decode(encoded)
		if err != nil || !bytes.Equal(function.Encode(decoded), encoded) ||
			fmt.Sprint(decoded.Configuration) != fmt.Sprint(spec.Configuration) {
			t.Errorf("decoded %+v, %v\nwant %+v", decoded, err, spec)
		}
		now := time.Date(2026, 3, 29, 1, 30, 0, 0, time.UTC)
		if last, ok := spec.LastWake(now); ok && (last.After(now) || now.Sub(last) > 50*time.Hour) {
			t.Errorf("LastWake(%v) = %v, want a time in the 50 hours before", now, last)
		}
		if next, ok := spec.NextScheduleChange(now); ok && (!next.After(now) || next.Sub(now) > 50*time.Hour) {
			t.Errorf("NextScheduleChange(%v) = %v, want a time in the 50 hours after", now, next)
		}
		if spec.IdleTimeout(now) < 0 {
			t.Error("idle timeout below 0")
		}
	})
}
