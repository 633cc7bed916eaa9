package function_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

func parseIdleCheck(text string) (function.Specification, function.Problems) {
	return function.Parse("f", map[string]string{function.AnnotationIdleCheck: text})
}

func TestIdleCheckIsParsed(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]*function.IdleCheck{
		``:                     nil,
		`{"path": "/idle"}`:    {Path: "/idle", Timeout: 5 * time.Second, MaxDelay: time.Hour},
		`{"cpuBelow": "2.5%"}`: {CPUBelow: 2.5, Timeout: 5 * time.Second, MaxDelay: time.Hour},
		`{"path": "/", "Contains": "a"}`: {
			Path: "/", Timeout: 5 * time.Second, MaxDelay: time.Hour, HasUnknownField: true,
		},
		`{"path": "/s?a=1", "port": 81, "headers": {"X-Key": "k"}, "contains": "a", "notContains": "b",
		  "timeoutSeconds": 2, "cpuBelow": "150%", "maxDelay": "10m"}`: {
			Path: "/s?a=1", Port: 81, Headers: map[string]string{"X-Key": "k"}, Contains: "a", NotContains: "b",
			Timeout: 2 * time.Second, CPUBelow: 150, MaxDelay: 10 * time.Minute,
		},
	} {
		spec, problems := parseIdleCheck(text)
		if len(problems) > 0 || !reflect.DeepEqual(spec.IdleCheck, want) {
			t.Errorf("%s: got %#v and %v, want %#v", text, spec.IdleCheck, problems, want)
		}
	}
}

func TestInvalidIdleCheckIsReported(t *testing.T) {
	t.Parallel()
	for text, field := range map[string]string{
		`{}`:                                  "path",
		`{"contains": "a", "cpuBelow": "5%"}`: "path",
		`{"path": "status"}`:                  "path",
		`{"path": "//other.example/"}`:        "path",
		`{"path": "/a b"}`:                    "path",
		`{"path": "/", "port": 0}`:            "port",
		`{"path": "/", "timeoutSeconds": 61}`: "timeoutSeconds",
		`{"path": "/", "maxDelay": "0s"}`:     "maxDelay",
		`{"cpuBelow": 5}`:                     "cpuBelow",
		`{"cpuBelow": "0%"}`:                  "cpuBelow",
		`{"cpuBelow": "NaN%"}`:                "cpuBelow",
		`{"path": "/", "contains": "not busy", "notContains": "busy"}`: "notContains",
	} {
		_, problems := parseIdleCheck(text)
		if len(problems) != 1 || problems[0].Key != function.AnnotationIdleCheck+"."+field {
			t.Errorf("%s: got %v, want one problem with %s", text, problems, field)
		}
	}
}

func TestIdleCheckNeverRevealsCredentials(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`{"path": "/?token=s3cret", "headers": {"Authorization": "s3cret"}}`,
		`{"path": "/", "headers": {"Authorization": "s3cret"},}`,
		`{"path": "/", "headers": {"Authorization": "s3cret\n"}}`,
		`{"path": "/", "headers": {"Authorization": ["s3cret"]}}`,
		`{"path": "/", "headers": "Authorization: s3cret"}`,
		`{"path": "/", "headers": {"Authorization: s3cret": ""}}`,
		`{"path": "status?token=s3cret"}`,
		`["s3cret"]`,
	} {
		spec, problems := parseIdleCheck(text)
		shown := problems.Error() + string(function.Encode(spec))
		if spec.IdleCheck != nil {
			shown += spec.IdleCheck.String()
		}
		if strings.Contains(shown, "s3cret") {
			t.Errorf("%s is shown as %s", text, shown)
		}
	}
}

func FuzzIdleCheck(f *testing.F) {
	f.Add(`{"path": "/s", "port": 81, "headers": {"A": "b"}, "contains": "a", "maxDelay": "10m"}`)
	f.Add(`{"cpuBelow": "5%"}`)
	f.Fuzz(func(t *testing.T, text string) {
		spec, problems := parseIdleCheck(text)
		check := spec.IdleCheck
		if len(problems) > 0 || check == nil {
			return
		}
		if check.Path == "" && check.CPUBelow <= 0 || check.Path != "" && check.Path[0] != '/' ||
			check.Timeout <= 0 || check.MaxDelay <= 0 {
			t.Errorf("%q was accepted as %#v", text, check)
		}
	})
}
