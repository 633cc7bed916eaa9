package route

import (
	"reflect"
	"strings"
	"testing"
)

func TestRenamed(t *testing.T) {
	functions := map[string]string{"api": "api-2"}
	jobs := map[string]string{"seed": "seed-2"}
	for _, target := range []string{ // @ marks a name that changes
		"/function/api@/api?function=api", "/FUNCTION/%61pi@", "/async-function/api@/x", "http://h/wake-function/api@",
		"/async-function-callback/api@/api/success", "/dead-letters/api@/redrive", "/async-calls?function=api@&limit=1",
		"/job/seed@", "/job/seed@/1/logs", "/job-schedules/seed@", "/explain/job/seed@", "/logs/api@",
		"/data/streams/api/functions/api@/replay", "/publish-event/api", "/publish-stream/api/functions/api",
		"/data/sets/api", "/function/seed", "/job/api", "/function/api.slimfaas", "/function/api-2",
	} {
		before := Parse(strings.ReplaceAll(target, "@", ""))
		got := before.Renamed(functions, jobs)
		if got.Family.CallsFunction() && got.ForwardedPrefix() != before.ForwardedPrefix() {
			t.Errorf("%s: the prefix became %s", target, got.ForwardedPrefix())
		}
		want := Parse(strings.ReplaceAll(target, "@", "-2"))
		want.rawPath = got.rawPath
		want.sentName = got.sentName
		if got.Family == Unknown || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", target, got, want)
		}
	}
}

func TestRenamedCoversEveryRouteWithAName(t *testing.T) {
	names := map[string]string{"api": "api-2"}
	for _, p := range patterns {
		isDeclared := p.family != WorkerName && p.family != ShortName // no manifest has these
		if !isDeclared || !strings.Contains(p.metricsLabel, "{functionName}") {
			continue
		}
		got := Route{Family: p.family, Name: "api", Params: []string{"api"}}.Renamed(names, names)
		if got.Name != "api-2" && got.Params[0] != "api-2" {
			t.Errorf("%s would reach another project: add its family to NamesFunction", p.metricsLabel)
		}
	}
}
