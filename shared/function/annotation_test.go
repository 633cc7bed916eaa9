package function_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestDefaults(t *testing.T) {
	t.Parallel()
	retries := function.RetryConfiguration{
		HttpTimeout:       120,
		TimeoutRetries:    []int{2, 4, 8},
		HttpStatusRetries: []int{500, 502, 503, 504},
	}
	want := function.Specification{
		ReplicasAtStart:                   1,
		TimeoutSecondBeforeSetReplicasMin: 300,
		NumberParallelRequest:             10,
		NumberParallelRequestPerPod:       10,
		Configuration: function.Configuration{
			DefaultSync:    function.SyncConfiguration{HttpTimeout: 120},
			DefaultAsync:   retries,
			DefaultPublish: retries,
		},
		Schedule:   function.Schedule{TimeZoneID: "GB"},
		ProbeEarly: true,
	}
	blankAnnotations := map[string]string{"SlimFaas/Function": "true", "unrelated": "x"}
	for _, key := range []string{
		"ReplicasMin", "ReplicasAtStart", "DependsOn", "Configuration", "Schedule", "Scale", "DefaultVisibility",
		"DefaultTrust", "ProbeEarly", "Port", "SubscribeEvents", "WaitingPage", "NoWakePaths", "NoWakeUserAgents", "Host",
		"RequireKey", "EventsWake",
	} {
		blankAnnotations["SlimFaas/"+key] = " \n"
	}
	for name, annotations := range map[string]map[string]string{"none": nil, "blank values": blankAnnotations} {
		spec, problems := function.Parse("f", annotations)
		if problems.Err() != nil || !reflect.DeepEqual(spec, want) {
			t.Errorf("%s: %+v, problems %v; want %+v", name, spec, problems, want)
		}
		if warnings := function.Warnings("f", annotations); len(warnings) != 0 {
			t.Errorf("%s: Warnings() = %q, want none", name, warnings)
		}
	}
}

func TestScalarAnnotations(t *testing.T) {
	t.Parallel()
	type specification = function.Specification
	for _, tt := range []struct {
		key, value  string
		get         func(specification) any
		want        any
		wantProblem string // substring of the only expected problem; empty if none is expected
	}{
		{"Host", "https://App.example.com/; b.example:443\napp.example.com", func(s specification) any {
			return strings.Join(s.Hosts, " ")
		}, "app.example.com b.example", ""},
		{"Host", "App.example.com, b.example", func(s specification) any {
			return strings.Join(s.Hosts, " ")
		}, "app.example.com b.example", ""},
		{"CallerIdleTimeout", "10m", func(s specification) any { return s.CallerIdleTimeout }, 10 * time.Minute, ""},
		{"CallerIdleTimeout", " 0 ", func(s specification) any { return s.CallerIdleTimeout }, function.NoTimeout, ""},
		{"CallerIdleTimeout", "-1s", func(s specification) any {
			return s.CallerIdleTimeout
		}, time.Duration(0), "a duration of at least 1s"},
		{"Host", "*.Shop.example.com", func(s specification) any {
			return strings.Join(s.Hosts, " ")
		}, "*.shop.example.com", ""},
		{"Host", "*.lan", func(s specification) any { return strings.Join(s.Hosts, " ") }, "*.lan", ""},
		{"AsyncPaths", "/Hooks=200, /other, /=204", func(s specification) any {
			return fmt.Sprint(s.AsyncPaths, s.AsyncStatuses)
		}, "[hooks other ] map[:204 hooks:200]", ""},
		{"AsyncPaths", "/a%3D200,/b=1000,/c=404", func(s specification) any {
			return fmt.Sprint(s.AsyncPaths, s.AsyncStatuses)
		}, "[a=200 b=1000 c=404] map[]", ""},
		{"AsyncExcept", "/Check, ?validationToken, /hooks?mode=a, header: Aeg-Event-Type = SubscriptionValidation",
			func(s specification) any { return fmt.Sprint(s.AsyncExcept) },
			"[{check   } { validationToken  } {hooks mode  a} {  Aeg-Event-Type SubscriptionValidation}]", ""},
		{"AsyncExcept", "header:", func(s specification) any { return len(s.AsyncExcept) }, 0, "?validationToken"},
		{"NoWakeUserAgents", "kube-probe, UptimeRobot=200", func(s specification) any {
			return fmt.Sprint(s.NoWakeUserAgents, s.NoWakeStatuses)
		},
			"[kube-probe UptimeRobot] map[UptimeRobot:200]", ""},
		{"MaxBodySize", "2Gi", func(s specification) any { return s.MaxBodySize }, int64(2 << 30), ""},
		{"MaxBodySize", " 1.5M ", func(s specification) any { return s.MaxBodySize }, int64(1_500_000), ""},
		{"MaxBodySize", "500000", func(s specification) any { return s.MaxBodySize }, int64(500_000), ""},
		{"MaxBodySize", "2GB", func(s specification) any { return s.MaxBodySize }, int64(2e9), ""},
		{"MaxBodySize", "0", func(s specification) any { return s.MaxBodySize }, int64(0), "a size above 0"},
		{"MaxBodySize", "1e3", func(s specification) any { return s.MaxBodySize }, int64(0), "a size above 0"},
		{"SessionAffinity", "Cookie", func(s specification) any { return s.SessionAffinity }, "cookie", ""},
		{"SessionAffinity", "header: Mcp-Session-Id", func(s specification) any {
			return s.SessionAffinity
		}, "header:Mcp-Session-Id", ""},
		{"SessionAffinity", "header", func(s specification) any { return s.SessionAffinity }, "", "Mcp-Session-Id"},
		{"SessionAffinity", "ip", func(s specification) any { return s.SessionAffinity }, "", "client"},
		{"KeepPrefix", "true", func(s specification) any { return s.KeepPrefix }, true, ""},
		{"ForwardPrefer", "true", func(s specification) any { return s.ForwardPrefer }, true, ""},
		{"ForwardPrefer", "perhaps", func(s specification) any { return s.ForwardPrefer }, false, "true or false"},
		{"Configuration", `{"DefaultSync":{"HttpTimeout":120}}`, func(s specification) any {
			return s.HasExplicitSyncTimeout()
		}, true, ""},
		{"Configuration", `{"DefaultSync":{}}`, func(s specification) any { return s.HasExplicitSyncTimeout() }, false, ""},
		{"PreserveHost", "yes", func(s specification) any { return s.PreserveHost }, true, ""},
		{"PreserveHost", "perhaps", func(s specification) any { return s.PreserveHost }, false, "true or false"},
		{"RequireKey", "True", func(s specification) any { return fmt.Sprint(s.RequireKey, s.KeyHolders) }, "true []", ""},
		{"RequireKey", "false", func(s specification) any { return fmt.Sprint(s.RequireKey, s.KeyHolders) }, "false []", ""},
		{"RequireKey", "ci, partner", func(s specification) any {
			return fmt.Sprint(s.RequireKey, s.KeyHolders)
		}, "true [ci partner]", ""},
		{"RequireKey", "yes", func(s specification) any { return fmt.Sprint(s.RequireKey, s.KeyHolders) }, "true []", ""},
		{"RequireKey", "no", func(s specification) any { return fmt.Sprint(s.RequireKey, s.KeyHolders) }, "true [no]", ""},
		{"EventsWake", "true", func(s specification) any { return s.EventsWake }, true, ""},
		{"WaitingPage", "True", func(s specification) any { return s.WaitingPage }, true, ""},
		{"WaitingPage", "On", func(s specification) any { return s.WaitingPage }, true, ""},
		{"ReplicasMin", "2", func(s specification) any { return s.ReplicasMin }, 2, ""},
		{"ReplicasMin", " +3\n", func(s specification) any { return s.ReplicasMin }, 3, ""},
		{"ReplicasMin", "-1", func(s specification) any { return s.ReplicasMin }, 0,
			`SlimFaas/ReplicasMin="-1": expected a whole number, at least 0`},
		{"ReplicasMin", "1.0", func(s specification) any { return s.ReplicasMin }, 0, "a whole number"},
		{"ReplicasMin", "1_0", func(s specification) any { return s.ReplicasMin }, 0, "a whole number"},
		{"ReplicasMin", "0x1", func(s specification) any { return s.ReplicasMin }, 0, "a whole number"},
		{"ReplicasMin", "2147483648", func(s specification) any { return s.ReplicasMin }, 0, "a whole number"},
		{"ReplicasAtStart", "0", func(s specification) any { return s.ReplicasAtStart }, 0, ""},
		{"ReplicasAtStart", "two", func(s specification) any { return s.ReplicasAtStart }, 1, "a whole number"},
		{"TimeoutSecondBeforeSetReplicasMin", "0", func(s specification) any {
			return s.TimeoutSecondBeforeSetReplicasMin
		}, 0, ""},
		{"TimeoutSecondBeforeSetReplicasMin", "-5", func(s specification) any {
			return s.TimeoutSecondBeforeSetReplicasMin
		}, 300, "seconds, at least 0"},
		{"NumberParallelRequest", "1", func(s specification) any { return s.NumberParallelRequest }, 1, ""},
		{"NumberParallelRequest", "0", func(s specification) any { return s.NumberParallelRequest }, 10, "at least 1"},
		{"NumberParallelRequestPerPod", "0", func(s specification) any {
			return s.NumberParallelRequestPerPod
		}, 10, "at least 1"},
		{"ReplicasStartAsSoonAsOneFunctionRetrieveARequest", "TRUE", func(s specification) any {
			return s.ReplicasStartAsSoonAsOneFunctionRetrieveARequest
		}, true, ""},
		{"ReplicasStartAsSoonAsOneFunctionRetrieveARequest", "1", func(s specification) any {
			return s.ReplicasStartAsSoonAsOneFunctionRetrieveARequest
		}, true, ""},
		{"DependsOn", " mysql , ,api,", func(s specification) any { return s.DependsOn }, []string{"mysql", "api"}, ""},
		{"DefaultVisibility", "private", func(s specification) any { return s.DefaultVisibility }, function.Private, ""},
		{"DefaultVisibility", "PUBLIC ", func(s specification) any { return s.DefaultVisibility }, function.Public, ""},
		{"DefaultVisibility", "1", func(s specification) any { return s.DefaultVisibility }, function.Private, ""},
		{"DefaultVisibility", "0", func(s specification) any { return s.DefaultVisibility }, function.Public, ""},
		{"DefaultVisibility", "2", func(s specification) any { return s.DefaultVisibility }, function.Private, ""},
		{"DefaultVisibility", "Privat", func(s specification) any { return s.DefaultVisibility }, function.Private, ""},
		{"DefaultTrust", "untrusted", func(s specification) any { return s.DefaultTrust }, function.Untrusted, ""},
		{"DefaultTrust", "no", func(s specification) any { return s.DefaultTrust }, function.Untrusted, ""},
		{"ProbeEarly", "False", func(s specification) any { return s.ProbeEarly }, false, ""},
		{"ProbeEarly", "nope", func(s specification) any { return s.ProbeEarly }, true, "true or false"},
		{"Port", "8080", func(s specification) any { return s.Port }, 8080, ""},
		{"Port", "0", func(s specification) any { return s.Port }, 0, "from 1 to 65535"},
		{"Port", "65536", func(s specification) any { return s.Port }, 0, "from 1 to 65535"},
	} {
		t.Run(tt.key+"="+tt.value, func(t *testing.T) {
			t.Parallel()
			spec, problems := function.Parse("f", map[string]string{"SlimFaas/" + tt.key: tt.value})
			if got := tt.get(spec); !reflect.DeepEqual(got, tt.want) {
				t.Errorf("got %v, want %v", got, tt.want)
			}
			checkProblem(t, problems, tt.wantProblem)
		})
	}
}

// checkProblem checks that there is exactly one problem and that it contains want, or none if want is empty.
func checkProblem(t *testing.T, problems function.Problems, want string) {
	t.Helper()
	if want == "" {
		if err := problems.Err(); err != nil {
			t.Errorf("problems: %v", err)
		}
		return
	}
	if len(problems) != 1 || !strings.Contains(problems[0].String(), want) {
		t.Errorf("problems = %q, want one with %q", problems.Strings(), want)
	}
}

func TestEventsAndPaths(t *testing.T) {
	t.Parallel()
	spec := mustParse(t, "DefaultVisibility", "Private", "SubscribeEvents",
		"Private:event-one,event-two, public : three ,"+
			"s3:ObjectCreated:Put,:odd,Public:s3:ObjectRemoved,1:one,event-one,Privat:near")
	want := []function.Subscription{
		{Name: "event-one", Visibility: function.Private}, {Name: "event-two", Visibility: function.Private},
		{Name: "three", Visibility: function.Public}, {Name: "s3:ObjectCreated:Put", Visibility: function.Private},
		{Name: ":odd", Visibility: function.Private}, {Name: "s3:ObjectRemoved", Visibility: function.Public},
		{Name: "one", Visibility: function.Private}, {Name: "event-one", Visibility: function.Private},
		{Name: "Privat:near", Visibility: function.Private},
	}
	if !slices.Equal(spec.SubscribeEvents, want) {
		t.Errorf("events %+v, want %+v", spec.SubscribeEvents, want)
	}
	if s, ok := spec.Subscription("three"); !ok || s.Visibility != function.Public {
		t.Errorf("Subscription(three) = %+v, %t, want a public subscription", s, ok)
	}
	if _, ok := spec.Subscription("Three"); ok {
		t.Error("event names must be case-sensitive")
	}

	spec = mustParse(t, "DefaultVisibility", "Private", "PathsStartWithVisibility",
		"Private:/admin, 0:/zero,/public,/v1/items:batch,Privat:/typo,Public:")
	rules := []function.PathRule{
		{Path: "/admin", Visibility: function.Private}, {Path: "/zero"}, {Path: "/public"},
		{Path: "/v1/items:batch"}, {Path: "/typo", Visibility: function.Private},
	}
	if !slices.Equal(spec.PathsStartWithVisibility, rules) {
		t.Errorf("rules %+v, want %+v", spec.PathsStartWithVisibility, rules)
	}
}

func TestFirstSubscriptionWins(t *testing.T) {
	t.Parallel()
	spec := mustParse(t, "SubscribeEvents", "Private:e,Public:e")
	if s, _ := spec.Subscription("e"); s.Visibility != function.Private {
		t.Errorf("visibility of the subscription to e = %v, want %v", s.Visibility, function.Private)
	}
}

func TestParseReportsAllProblems(t *testing.T) {
	t.Parallel()
	spec, problems := function.Parse("Bad Name", map[string]string{
		"SlimFaas/ReplicasMin":       "many",
		"SlimFaas/DefaultVisibility": "Secret",
		"SlimFaas/Configuration":     `{"DefaultSync":{"HttpTimeout":0},"DefaultAsync":{"HttpTimeout":"nine","TimeoutRetries":[1,-2]}}`,
		"SlimFaas/Schedule":          `{"TimeZoneID":"Mars/Olympus"}`,
		"SlimFaas/Scale":             `{`,
		"SlimFaas/DependsOn":         "fine",
	})
	keys := make([]string, len(problems))
	for i, p := range problems {
		keys[i] = p.Key
	}
	want := []string{
		"name", "SlimFaas/ReplicasMin", "SlimFaas/Configuration.DefaultSync.HttpTimeout",
		"SlimFaas/Configuration.DefaultAsync.HttpTimeout", "SlimFaas/Configuration.DefaultAsync.TimeoutRetries[1]",
		"SlimFaas/Schedule.TimeZoneID", "SlimFaas/Scale",
	}
	if !slices.Equal(keys, want) {
		t.Errorf("keys %q\nwant %q", keys, want)
	}
	if spec.Configuration.DefaultSync.HttpTimeout != 120 || !slices.Equal(spec.DependsOn, []string{"fine"}) ||
		spec.Schedule.TimeZoneID != "GB" {
		t.Errorf("the rest is not usable: %+v", spec)
	}
}

func TestManyAndLongProblemsStaySmall(t *testing.T) {
	t.Parallel()
	_, problems := function.Parse("f", map[string]string{
		"SlimFaas/Configuration": `{"DefaultAsync":{"TimeoutRetries":[` + strings.TrimSuffix(strings.Repeat("-1,", 5000),
			",") + `]}}`,
		"SlimFaas/ReplicasMin": strings.Repeat("é", 5000),
	})
	if size := len(problems.Error()); len(problems) > 40 || size > 8000 {
		t.Errorf("%d problems in %d bytes", len(problems), size)
	}
}

func TestTooManyPathRulesMakeFunctionPrivate(t *testing.T) {
	t.Parallel()
	spec, problems := function.Parse("f", map[string]string{
		"SlimFaas/PathsStartWithVisibility": strings.Repeat("/b,", 1001) + "Private:/admin",
	})
	if problems.Err() == nil || spec.PathVisibility("/admin") != function.Private {
		t.Errorf("problems %v, /admin is %v", problems, spec.PathVisibility("/admin"))
	}
}

func TestWarnings(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ key, value, want string }{
		{"SlimFaas/ReplicaMin", "1", "did you mean SlimFaas/ReplicasMin?"},
		{"slimfaas/ReplicasMin", "1", "did you mean SlimFaas/ReplicasMin?"},
		{"SlimFaas/DefaultTrusted", "Untrusted", "did you mean SlimFaas/DefaultTrust?"},
		{"SlimFaas/UrlsPathStartWithVisibility", "", "did you mean SlimFaas/PathsStartWithVisibility?"},
		{"SlimFaas/SomethingQuiteNew", "", "unknown annotation SlimFaas/SomethingQuiteNew is ignored"},
		{"SlimFaas/\x1b[31mQuite\u202eNew", "", `SlimFaas/\x1b[31mQuite\u202eNew is ignored`},
		{"SlimFaas/ExcludeDeploymentsFromVisibilityPrivate", "a,b", "put SlimFaas/DefaultTrust: Untrusted"},
		{"SlimFaas/PublishedPorts", "[]", ""},
		{"SlimFaasOther", "", "SlimFaasOther is ignored"},
		{"SlimFaas/DependsOn", `[a,b]`, "not a JSON array"},
		{"SlimFaas/RequireKey", "no", "set it to false"},
		{"SlimFaas/DefaultVisibility", "Privat", "treated as Private: expected Public or Private"},
		{"SlimFaas/DefaultTrust", "no", "treated as Untrusted"},
		{"SlimFaas/SubscribeStream", "orders", ""},
		{"SlimFaas/SubscribeStreams", "orders", "did you mean SlimFaas/SubscribeStream?"},
		{"SlimFaas/StreamMaxAge", "1h", "has no effect"},
		{"SlimFaas/SubscribeEvents", "Privat:x", "did you mean Private:x?"},
		{"SlimFaas/SubscribeEvents", "pubic : x", "did you mean Public:x?"},
		{"SlimFaas/SubscribeEvents", "s3:ObjectCreated:Put,urn:shop:order,__keyspace@0__:cart,arn:aws:s3", ""},
		{"SlimFaas/PathsStartWithVisibility", "Privat:/x", "made Private: /x"},
		{"SlimFaas/Configuration", `{"defaultAsync":{}}`, "did you mean DefaultAsync?"},
		{"SlimFaas/Configuration", `{"DefaultSync":{"TimeoutRetries":[1],"HttpStatusRetries":"x"}}`, ""},
		{"SlimFaas/Configuration",
			`{"DefaultAsync":{"DeadLetterQueue":{"Enabled":true,"MaxAgeSeconds":604800,"MaxLength":10000}}}`, ""},
		{"SlimFaas/Configuration", `{"DefaultAsync":{"WaitForCallbacks":false}}`, "did you mean WaitForCallback?"},
		{"SlimFaas/Configuration", `{"DefaultPublish":{"WaitForCallback":false}}`,
			"WaitForCallback is ignored"},
		{"SlimFaas/Scale", `{"ScaleFromZero":true,"Sources":[{"Name":"q","Url":"http://queue/metrics"}]}`, ""},
		{"SlimFaas/Scale", `{"Triggers":[{"Query":"2","Threshold":1}]}`, ""},
		{"SlimFaas/Scale", `{"ReplicaMax":3,"Triggers":[],"Behavior":{}}`, ""},
		{"SlimFaas/NoWakeUserAgents", "UptimeRobot=503", "200 to 299"},
		{"SlimFaas/NoWakeUserAgents", "UptimeRobot=200", ""},
		{"SlimFaas/AsyncExcept", "/check", "which is not set"},
		{"SlimFaas/Scale", `{"Target":{}}`, "Target has no effect"},
	} {
		warnings := function.Warnings("f", map[string]string{tt.key: tt.value})
		if tt.want == "" && len(warnings) == 0 {
			continue
		}
		if len(warnings) != 1 || !strings.Contains(warnings[0], tt.want) || tt.want == "" {
			t.Errorf("%s=%s: warnings %q, want one with %q", tt.key, tt.value, warnings, tt.want)
		}
		if _, problems := function.Parse("f", map[string]string{tt.key: tt.value}); problems.Err() != nil {
			t.Errorf("%s=%s: a warning must not be a problem: %v", tt.key, tt.value, problems)
		}
	}
}

// An invalid host name causes a warning, and the function stays reachable by its valid ones.
func TestInvalidHostIsSkipped(t *testing.T) {
	t.Parallel()
	for invalidHost, wantInWarning := range map[string]string{
		"-a.example": "host names", "a.*.example.com": "host names", "*": "host names",
		"*.team-b.svc.cluster.local": "cluster",
		"single":                     "single label", "10.1.2.3": "address", "shop.team-b.svc.cluster.local": "cluster",
	} {
		annotations := map[string]string{"SlimFaas/Host": "app.example.com, " + invalidHost}
		spec, problems := function.Parse("f", annotations)
		if !slices.Equal(spec.Hosts, []string{"app.example.com"}) || problems.Err() != nil {
			t.Errorf("%s: names %q, problems %v", invalidHost, spec.Hosts, problems)
		}
		warnings := function.Warnings("f", annotations)
		if len(warnings) != 1 || !strings.Contains(warnings[0], invalidHost) ||
			!strings.Contains(warnings[0], wantInWarning) {
			t.Errorf("%s: warnings %q, want one with %q", invalidHost, warnings, wantInWarning)
		}
	}
}

func TestValidName(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{
		"f": true, "_": true, "a-b.c_d": true, "0": true, strings.Repeat("a", 253): true,
		"": false, "-a": false, "a-": false, ".a": false, "a.": false, "A": false, "a b": false, "é": false, "a/b": false,
		strings.Repeat("a", 254): false,
	} {
		if got := function.ValidName(name); got != want {
			t.Errorf("ValidName(%q) = %v, want %v", name, got, want)
		}
	}
}

func TestIsFunction(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]bool{
		"true": true, "True": true, " TRUE ": true, "yes": true, "no": false, "false": false, "": false,
	} {
		if got := function.IsFunction(map[string]string{"SlimFaas/Function": value}); got != want {
			t.Errorf("IsFunction(%q) = %v, want %v", value, got, want)
		}
	}
}
