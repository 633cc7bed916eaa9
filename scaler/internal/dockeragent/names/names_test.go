package names

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/job"
)

// play applies steps such as "up:wiki", which concern the service app unless they end in "/service". It returns the
// errors, and then the existing functions as name=alias, with ? for a claim.
func play(steps string) string {
	r := Registry{}
	var result []string
	for step := range strings.FieldsSeq(steps) {
		verb, argument, _ := strings.Cut(step, ":")
		parts := strings.Split(argument+"/app", "/")
		s := Service{Project: parts[0], ShortName: parts[1]}
		switch verb {
		case "up":
			r.Add(s, "default")
		case "down":
			r[s].GoneAt = time.Unix(1, 0)
		case "grant", "deny":
			r.Settle("app."+s.Project, verb == "grant")
		case "release":
			if _, err := r.Release(s.ShortName, s.Project); err != nil {
				result = append(result, "error")
			}
		}
	}
	for _, e := range r.Entries() {
		text := strings.TrimSuffix(e.FunctionName()+"="+e.Alias(), "=")
		if e.Role == Pending {
			text += "?"
		}
		if e.Exists() {
			result = append(result, text)
		}
	}
	return strings.Join(result, " ")
}

func TestOwnershipOfShortNames(t *testing.T) {
	t.Parallel()
	for steps, want := range map[string]string{
		"up:a up:b":                                          "app=app.a app.b",
		"up:a up:b down:a grant:b":                           "app.b",
		"up:a up:b down:a down:b up:b up:a":                  "app=app.a app.b",
		"up:a down:a up:b":                                   "app.b?",
		"up:a down:a up:b grant:b up:a":                      "app.a app=app.b",
		"up:a down:a up:b deny:b down:b up:b":                "app.b",
		"up:a down:a up:b up:a down:a grant:b":               "app.b",
		"up:a down:a up:b up:c grant:b grant:c":              "app=app.b app.c",
		"up:a up:b release:":                                 "error app=app.a app.b",
		"up:a up:b down:a release: up:a":                     "app.a app.b=app",
		"up:a up:b up:c down:a release:":                     "error app.b app.c",
		"up:a up:b up:c down:a release:x release:c":          "error app.b app.c=app",
		"up:a up:b down:a down:b release: up:b":              "app.b=app",
		"up:a down:a release: release: up:b":                 "error app=app.b",
		"up:a down:a release:/app.a":                         "error",
		"up:a up:b down:a release: down:b up:c grant:c up:b": "app.b app=app.c",
		"up: up:a":                    "app.a app",
		"up:a up: up:default up:b-":   "app=app.a app.b app.default-2 app.docker",
		"up:/app.b up:a up:b":         "app=app.a app.b-2 app.b",
		"up:a up:b down:b up:c/app.b": "app=app.a app.b.c",
	} {
		if got := play(steps); got != want {
			t.Errorf("%s: got %q, want %q", steps, got, want)
		}
	}
}

func TestServiceThatIsGoneLongestIsForgotten(t *testing.T) {
	t.Parallel()
	r := Registry{}
	for i := range maxEntries + 1 {
		s := Service{ShortName: strconv.Itoa(i)}
		r[s] = &Entry{Service: s, GoneAt: time.Unix(int64(i), 0)}
	}
	r[Service{ShortName: "0"}].GoneAt = time.Time{}
	r.Add(Service{ShortName: "new"}, "default")
	if len(r) != maxEntries+1 || r[Service{ShortName: "1"}] != nil {
		t.Errorf("%d entries, and the oldest is %v", len(r), r[Service{ShortName: "1"}])
	}
}

func TestQualifiedJobNamesAreValidAndUnique(t *testing.T) {
	t.Parallel()
	r := Registry{}
	isTaken := map[string]bool{}
	for length := 3; length <= maxJobNameLength; length++ {
		for _, project := range []string{"", "photos", "photos-old", "photos-older"} {
			s := Service{Project: project, ShortName: job.FunctionKeyPrefix + strings.Repeat("a", length)}
			r.Add(s, "default")
			name, err := job.ParseName(strings.TrimPrefix(r[s].FunctionName(), job.FunctionKeyPrefix))
			if err != nil || isTaken[name] {
				t.Errorf("%v is named %q: %v", s, name, err)
			}
			isTaken[name] = true
		}
	}
}
