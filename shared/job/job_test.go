package job

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func mustParseConfiguration(t *testing.T, text string) Configuration {
	t.Helper()
	configurations, errs := ParseConfigurations(`{"Configurations":{"daisy":` + text + `}}`)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	return configurations["daisy"]
}

func TestParseName(t *testing.T) {
	for _, name := range []string{
		"ab", "abcdefghijklmnopqrstuvwxyz12345", "test.func", "test func", "test@func", "../secrets", "",
	} {
		if _, err := ParseName(name); err == nil {
			t.Errorf("%q was accepted", name)
		}
	}
	name, err := ParseName("My_Job-1")
	if err != nil {
		t.Errorf("ParseName(My_Job-1): %v", err)
	}
	if want := "my_job-1"; name != want {
		t.Errorf("ParseName(My_Job-1) = %q, want %q", name, want)
	}
}

func TestRunNameFitsIntoLabel(t *testing.T) {
	id := [16]byte{15: 31}
	if got, want := RunName("fibonacci", id), "fibonacci-slimfaas-job-0000000v"; got != want {
		t.Errorf("RunName(fibonacci) = %q, want %q", got, want)
	}
	long := strings.Repeat("x", 52)
	name := RunName(long, id)
	if len(name) > 63 {
		t.Errorf("RunName(%q) = %q of %d bytes, want at most 63", long, name, len(name))
	}
	if name == RunName(long+"y", id) {
		t.Errorf("RunName() = %q for two long job names, want different run names", name)
	}
	if want := strings.Repeat("x", 32) + "-"; !strings.HasPrefix(name, want) {
		t.Errorf("RunName(%q) = %q, want the prefix %q", long, name, want)
	}
}

func TestConfigurationDefaults(t *testing.T) {
	c := mustParseConfiguration(t, `{"Image":"img:1"}`)
	if c.Visibility != Private {
		t.Errorf("default Visibility = %v, want %v", c.Visibility, Private)
	}
	if c.NumberParallelJob != 1 {
		t.Errorf("default NumberParallelJob = %d, want 1", c.NumberParallelJob)
	}
	if *c.BackoffLimit != 1 {
		t.Errorf("default BackoffLimit = %d, want 1", *c.BackoffLimit)
	}
	if *c.TtlSecondsAfterFinished != 60 {
		t.Errorf("default TtlSecondsAfterFinished = %d, want 60", *c.TtlSecondsAfterFinished)
	}
	if c.RestartPolicy != RestartNever {
		t.Errorf("default RestartPolicy = %v, want %v", c.RestartPolicy, RestartNever)
	}
	if got := c.Resources.Limits["memory"]; got != "100Mi" {
		t.Errorf("default memory limit = %v, want 100Mi", got)
	}
}

func TestInvalidSettingFallsBackToDefault(t *testing.T) {
	configurations, errs := ParseConfigurations(
		`{"Configurations":{"a.b":{},"daisy":{"Visibility":"open","BackoffLimit":-1,"Resources":{"Limits":{"cpu":"500k$"}}}},
		"Schedules":{"daisy":[{"Schedule":"0 0 31 2 *"},{"Schedule":"0 0 * * *","Args":["42"]}],"other":[]}}`)
	if len(configurations) != 1 {
		t.Fatalf("ParseConfigurations() = %+v, want only daisy", configurations)
	}
	c := configurations["daisy"]
	if c.Visibility != Private {
		t.Errorf("Visibility = %v, want the default, %v", c.Visibility, Private)
	}
	if *c.BackoffLimit != 1 {
		t.Errorf("BackoffLimit = %d, want the default, 1", *c.BackoffLimit)
	}
	if len(c.Schedules) != 1 || c.Schedules[0].Args[0] != "42" {
		t.Errorf("Schedules = %+v, want only the valid one, with the argument 42", c.Schedules)
	}
	for _, want := range []string{
		"a.b", "Visibility", "BackoffLimit", "Resources.Limits.cpu", "schedule 0 of Schedules", "other",
	} {
		found := false
		for _, err := range errs {
			found = found || strings.Contains(err.Error(), want)
		}
		if !found {
			t.Errorf("no error mentions %s: %v", want, errs)
		}
	}
}

func TestRequestPermissionsByCaller(t *testing.T) {
	const configuration = `{"Visibility":"Public","Image":"img:1","ImagesWhitelist":["pattern-img:*","exact-img"," */team/*:v1 "],"DependsOn":["db"],
		"Environments":[{"Name":"A","Value":"1"},{"Name":"S","SecretRef":{"Name":"keys","Key":"k"}}]}`
	c := mustParseConfiguration(t, configuration)
	for _, test := range []struct{ body, rejectedForExternal, rejectedForInternal string }{
		// the field that is rejected for each kind of caller; empty if the request is accepted
		{`{}`, "", ""},
		{`{"Args":null,"Image":null}`, "", ""},
		{`{"Image":"img:1"}`, "", ""},
		{`{"Image":"pattern-img:v1"}`, "", ""},
		{`{"Image":"exact-img"}`, "", ""},
		{`{"Image":"r.example/team/app:v1"}`, "", ""},
		{`{"Image":"exact-img:v2"}`, "Image", "Image"},
		{`{"Image":"other:v1"}`, "Image", "Image"},
		{`{"Environments":[{"Name":"A","Value":"2"}]}`, "", ""},
		{`{"Environments":[{"Name":"LD_PRELOAD","Value":"x"}]}`, "Environments[0].Name", ""},
		{`{"Environments":[{"Name":"S","Value":"x"}]}`, "Environments[0].Name", ""},
		{`{"Environments":[{"Name":"A=B","Value":"x"}]}`, "Environments[0].Name", "Environments[0].Name"},
		{`{"Environments":[{"Name":"A","SecretRef":{"Name":"slimfaas-ca","Key":"ca.key"}}]}`, "Environments[0]",
			"Environments[0]"},
		{`{"Environments":[{"Name":"B","SecretRef":{"Name":"keys","Key":"other"}}]}`, "Environments[0].Name", ""},
		{`{"Environments":[{"Name":"A","Value":"x","SecretRef":{"Name":"keys","Key":"k"}}]}`, "Environments[0]",
			"Environments[0]"},
		{`{"Environments":[{"Name":"A","SecretRef":{"Name":"keys","Key":"k"},"ConfigMapRef":{"Name":"other","Key":"k"}}]}`,
			"Environments[0]", "Environments[0]"},
		{`{"DependsOn":["db"]}`, "", ""},
		{`{"DependsOn":["private"]}`, "DependsOn", ""},
		{`{"BackoffLimit":-1}`, "BackoffLimit", "BackoffLimit"},
		{`{"TtlSecondsAfterFinished":99999999}`, "TtlSecondsAfterFinished", "TtlSecondsAfterFinished"},
		{`{"RestartPolicy":"Always"}`, "RestartPolicy", "RestartPolicy"},
		{`{"Resources":{"Limits":{"cpu":"500x"}}}`, "Resources.Limits.cpu", "Resources.Limits.cpu"},
		{`{"Args":["\u0000"]}`, "Args[0]", "Args[0]"},
	} {
		request, err := ParseRequest([]byte(test.body))
		if err != nil {
			t.Errorf("ParseRequest(%s): %v", test.body, err)
			continue
		}
		for caller, want := range map[Caller]string{
			KeyHolder:      test.rejectedForExternal,
			InternalCaller: test.rejectedForInternal,
		} {
			_, err := c.NewRun(request, caller)
			var field *FieldError
			if want == "" && err != nil || want != "" && (!errors.As(err, &field) || field.Field != want) {
				t.Errorf("%s by caller %d: %v, want an error for field %q", test.body, caller, err, want)
			}
		}
	}
	run, err := c.NewRun(Request{
		Environments: []Variable{{Name: "NEW", Value: "n"}, {Name: "A", Value: "2"}},
	}, InternalCaller)
	if err != nil {
		t.Errorf("NewRun() with an internal caller's variables: %v", err)
	}
	run = c.ApplyToRun(run)
	want := []Variable{{Name: "A", Value: "2"}, c.Environments[1], {Name: "NEW", Value: "n"}}
	if !reflect.DeepEqual(run.Environments, want) {
		t.Errorf("Environments of the run = %+v, want %+v", run.Environments, want)
	}
	if c.Environments[0].Value != "1" {
		t.Error("a request changed the configuration")
	}
	if _, err := mustParseConfiguration(t, `{}`).NewRun(Request{}, KeyHolder); !errors.Is(err, ErrPrivate) {
		t.Errorf("private: %v", err)
	}
}

func TestResourcesAreCappedByConfiguration(t *testing.T) {
	resources := func(requestCPU, requestMemory, limitCPU, limitMemory string) *Resources {
		r := &Resources{Requests: map[string]string{}, Limits: map[string]string{}}
		for _, q := range []struct {
			in          map[string]string
			name, value string
		}{
			{r.Requests, "cpu", requestCPU}, {r.Requests, "memory", requestMemory}, {r.Limits, "cpu", limitCPU},
			{r.Limits, "memory", limitMemory},
		} {
			if q.value != "" {
				q.in[q.name] = q.value
			}
		}
		return r
	}
	for _, test := range []struct{ limit, requested, want *Resources }{
		{resources("500m", "1Gi", "1000m", "2Gi"), resources("600m", "2Gi", "1500m", "3Gi"),
			resources("500m", "1Gi", "1000m", "2Gi")},
		{resources("500m", "1Gi", "1000m", "2Gi"), resources("", "", "800m", ""), resources("500m", "1Gi", "800m", "2Gi")},
		{resources("1000m", "2Gi", "2000m", "4Gi"), resources("1", "2048Mi", "2500m", "5Gi"),
			resources("1", "2048Mi", "2000m", "4Gi")},
		{resources("1", "", "", ""), &Resources{
			Requests: map[string]string{"nvidia.com/gpu": "8"},
		}, resources("1", "", "", "")},
	} {
		c := Configuration{Visibility: Public, Resources: test.limit}
		c, errs := c.Complete()
		run, err := c.NewRun(Request{Resources: test.requested}, KeyHolder)
		if err != nil || len(errs) > 0 || !reflect.DeepEqual(run.Resources, test.want) {
			t.Errorf("asked %+v of %+v: %+v, %v %v", test.requested, test.limit, run.Resources, err, errs)
		}
	}
}

func TestRunDeadline(t *testing.T) {
	for _, c := range []struct {
		configured string
		requested  int // 0 if the request sets no deadline
		caller     Caller
		want       time.Duration
		isRejected bool
	}{
		{`{}`, 0, KeyHolder, 0, false},
		{`{}`, 5, KeyHolder, 5 * time.Second, false},
		{`{"ActiveDeadlineSeconds":60}`, 0, KeyHolder, time.Minute, false},
		{`{"ActiveDeadlineSeconds":60}`, 5, KeyHolder, 5 * time.Second, false},
		{`{"ActiveDeadlineSeconds":60}`, 60, InternalCaller, time.Minute, false},
		{`{"ActiveDeadlineSeconds":60}`, 61, InternalCaller, 0, true},
		{`{"ActiveDeadlineSeconds":60}`, 61, ConfigurationOwner, 61 * time.Second, false},
		{`{}`, -1, ConfigurationOwner, 0, true},
		{`{}`, MaxActiveDeadlineSeconds + 1, ConfigurationOwner, 0, true},
	} {
		configuration, request := mustParseConfiguration(t, c.configured), Request{}
		configuration.Visibility = Public
		if c.requested != 0 {
			request.ActiveDeadlineSeconds = &c.requested
		}
		run, err := configuration.NewRun(request, c.caller)
		var field *FieldError
		refused := errors.As(err, &field) && field.Field == "ActiveDeadlineSeconds"
		got := configuration.Deadline(run)
		if refused != c.isRejected || !refused && (err != nil || got != c.want) {
			t.Errorf("%s, asked for %d by caller %d: %v, %v; want %v", c.configured, c.requested, c.caller, got, err, c.want)
		}
	}
	ten := 10
	for text, want := range map[string]int{"7": 7, " 7 ": 7, "0": 10, "soon": 10, "-1": 10} {
		c, errs := Configuration{ActiveDeadlineSeconds: &ten}.WithAnnotations(
			map[string]string{AnnotationActiveDeadline: text})
		isReported := len(errs) == 1 && strings.Contains(errs[0].Error(), AnnotationActiveDeadline)
		if *c.ActiveDeadlineSeconds != want || (want == 10) != isReported {
			t.Errorf("annotated with %q: %d, %v", text, *c.ActiveDeadlineSeconds, errs)
		}
	}
	if _, errs := ParseConfigurations(`{"Configurations":{"daisy":{"ActiveDeadlineSeconds":0}}}`); len(errs) != 1 {
		t.Errorf("a time of 0 s: %v", errs)
	}
}

func TestParseRequestErrorNamesField(t *testing.T) {
	for body, want := range map[string]string{
		``: "EOF", `null`: "null", `[]`: "array", `{"Args":"42"}`: "Args", `{"Args":[1]}`: "Args",
		`{"BackoffLimit":"1"}`: "BackoffLimit", `{} {}`: "unexpected data",
		`{"Args":` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + `}`: "Args",
	} {
		if _, err := ParseRequest([]byte(body)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %q in it", body, err, want)
		}
	}
}

func TestListedScheduleRoundTrips(t *testing.T) {
	c := mustParseConfiguration(t, `{"BackoffLimit":3,"DependsOn":["db"]}`)
	for _, submitted := range []string{
		`{"Schedule":"0 8 * * 1-5"}`,
		`{"Schedule":"0 8 * * 1-5","TimeZone":"Europe/Paris","Args":["10"],"Image":"","BackoffLimit":2,"RestartPolicy":"OnFailure","ConcurrencyPolicy":"Forbid"}`,
		`{"Schedule":"0 8 * * 1-5","BackoffLimit":3,"DependsOn":[]}`, // values equal to the configuration are not stored
	} {
		schedule, err := ParseSchedule([]byte(submitted))
		if err != nil {
			t.Fatal(err)
		}
		stored := c.StripDefaults(schedule)
		listed, err := json.Marshal(c.ExpandDefaults(stored))
		if err != nil {
			t.Fatal(err)
		}
		reposted, isList, err := ParseSchedules([]byte("[" + string(listed) + "]"))
		if err != nil || !isList || !reflect.DeepEqual(c.StripDefaults(reposted[0]), stored) {
			t.Errorf("%s is listed as %s, and posted back it is %+v, %v", submitted, listed, reposted, err)
		}
	}
	if stored := c.StripDefaults(Schedule{
		Request: Request{BackoffLimit: new(3), DependsOn: []string{}},
	}); stored.BackoffLimit != nil || stored.DependsOn != nil {
		t.Errorf("StripDefaults() = %+v, want BackoffLimit and DependsOn nil", stored)
	}
}

func TestConfigurationOwnerMayUseAnyImageAndSecret(t *testing.T) {
	c := mustParseConfiguration(t, `{"Image":"img:1"}`)
	request := Request{Image: "other:2", Environments: []Variable{{Name: "S", SecretRef: &KeyRef{Name: "keys", Key: "k"}}}}
	if _, err := c.NewRun(request, InternalCaller); err == nil {
		t.Error("an internal caller was allowed another image and Secret")
	}
	run, err := c.NewRun(request, ConfigurationOwner)
	if err != nil {
		t.Fatalf("NewRun() by the configuration's owner: %v", err)
	}
	if want := "other:2"; run.Image != want {
		t.Errorf("Image of the run = %q, want %q", run.Image, want)
	}
}

func TestVisibilityIsCaseInsensitive(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Visibility{
		"public": Public, " PUBLIC ": Public, `"Public"`: Public, "private": Private, "": Private, "open": Private,
	} {
		c, errs := Configuration{Image: "a:1"}.WithAnnotations(map[string]string{AnnotationVisibility: text})
		if c.Visibility != want {
			t.Errorf("Visibility for %q = %s, want %s", text, c.Visibility, want)
		}
		if wantErr := text == "open"; (len(errs) > 0) != wantErr {
			t.Errorf("errors for %q = %v, want an error: %t", text, errs, wantErr)
		}
	}
}

func TestSchedulesAnnotationMustBeArray(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"0 8 * * *", "@daily", `{"Schedule":"0 8 * * *"}`} {
		_, errs := Configuration{Image: "a:1"}.WithAnnotations(map[string]string{AnnotationSchedules: text})
		want := fmt.Sprintf(`SlimFaas/Schedules %q: expected a JSON array of schedules, as in [{"Schedule":"0 8 * * *"}]`,
			text)
		if len(errs) != 1 || errs[0].Error() != want {
			t.Errorf("errors of WithAnnotations() = %v, want only: %s", errs, want)
		}
	}
}

func TestAnnotationsMakeAJob(t *testing.T) {
	for text, want := range map[string]bool{"true": true, "True ": true, "false": false, "": false} {
		if got := IsJob(map[string]string{AnnotationJob: text}); got != want {
			t.Errorf("IsJob(%s=%q) = %t, want %t", AnnotationJob, text, got, want)
		}
	}
	two, hour := 2, 3600
	base := Configuration{
		Image:                   "img1:latest",
		BackoffLimit:            &two,
		TtlSecondsAfterFinished: &hour,
		RestartPolicy:           RestartOnFailure,
	}
	c, errs := base.WithAnnotations(map[string]string{
		AnnotationImagesWhitelist: "img1:latest, img2:v2, img3:v3", AnnotationDependsOn: "jobA, jobB",
		AnnotationNumberParallelJob: "5",
		AnnotationVisibility:        "Public",
		AnnotationSchedules:         `[{"Schedule":"0 0 * * *","Args":["42","43"]},{"Schedule":1},{"Schedule":"0 0 * * *","Image":"override:v2"}]`,
	})
	if len(errs) != 1 || !strings.Contains(errs[0].Error(), "Schedules[1]") {
		t.Errorf("errors of WithAnnotations() = %v, want one about Schedules[1]", errs)
	}
	if want := []string{"img1:latest", "img2:v2", "img3:v3"}; !reflect.DeepEqual(c.ImagesWhitelist, want) {
		t.Errorf("ImagesWhitelist = %q, want %q", c.ImagesWhitelist, want)
	}
	if want := []string{"jobA", "jobB"}; !reflect.DeepEqual(c.DependsOn, want) {
		t.Errorf("DependsOn = %q, want %q", c.DependsOn, want)
	}
	if c.NumberParallelJob != 5 {
		t.Errorf("NumberParallelJob = %d, want 5", c.NumberParallelJob)
	}
	if c.Visibility != Public {
		t.Errorf("Visibility = %v, want %v", c.Visibility, Public)
	}
	if len(c.Schedules) != 2 {
		t.Fatalf("Schedules = %+v, want the 2 valid ones", c.Schedules)
	}
	if override, err := c.NewRun(c.Schedules[1].Request, ConfigurationOwner); err != nil ||
		override.Image != "override:v2" {
		t.Errorf("a schedule with an image of its own runs %+v, %v", override, err)
	}
	run, err := c.NewRun(c.Schedules[0].Request, InternalCaller)
	run = c.ApplyToRun(run)
	if err != nil || run.Image != "img1:latest" || run.BackoffLimit != 2 || run.TtlSecondsAfterFinished != 3600 ||
		run.RestartPolicy != RestartOnFailure || run.Args[1] != "43" {
		t.Errorf("a scheduled run is %+v, %v", run, err)
	}
	for text, schedules := range map[string]int{"": 0, "[]": 0, "not json": 0} {
		c, errs := Configuration{}.WithAnnotations(map[string]string{AnnotationSchedules: text})
		if len(c.Schedules) != schedules || (text == "not json") != (len(errs) == 1) {
			t.Errorf("schedules %q: %+v, %v", text, c.Schedules, errs)
		}
	}
	if c, _ := base.WithAnnotations(nil); !slices.Equal(c.ImagesWhitelist, []string{"img1:latest"}) {
		t.Errorf("without a whitelist the job has %q", c.ImagesWhitelist)
	}
}
