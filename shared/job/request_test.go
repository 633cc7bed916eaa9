package job

import (
	"errors"
	"strings"
	"testing"
)

func TestCallerChoosesArgumentsButNotProgram(t *testing.T) {
	args := Request{Args: []string{"printenv"}}
	variable := Request{Environments: []Variable{{Name: "API_URL", Value: "https://other.example"}}}
	for name, c := range map[string]struct {
		argsChooseProgram bool
		request           Request
		caller            Caller
		wantRefusedField  string
	}{
		"arguments of a fixed program": {false, args, AnonymousCaller, ""},
		"anonymous caller's program":   {true, args, AnonymousCaller, "Args"},
		"key holder's program":         {true, args, KeyHolder, "Args"},
		"internal caller's program":    {true, args, InternalCaller, ""},
		"program of a schedule":        {true, args, ConfigurationOwner, ""},
		"empty list of arguments":      {true, Request{Args: []string{}}, AnonymousCaller, ""},
		"anonymous caller's variable":  {false, variable, AnonymousCaller, "Environments[0].Name"},
		"key holder's variable":        {false, variable, KeyHolder, ""},
	} {
		configuration := mustParseConfiguration(t, `{"Visibility":"Public","Environments":[{"Name":"API_URL","Value":"a"}]}`)
		configuration.ArgsChooseProgram = c.argsChooseProgram
		_, err := configuration.NewRun(c.request, c.caller)
		got := ""
		if refusal, ok := errors.AsType[*FieldError](err); ok {
			got = refusal.Field
		}
		if got != c.wantRefusedField || (got == "" && err != nil) {
			t.Errorf("%s: NewRun() refuses the field %q (%v), want %q", name, got, err, c.wantRefusedField)
		}
	}
}

func TestAnonymousArgumentsNeedAKnownProgram(t *testing.T) {
	for name, c := range map[string]struct {
		entrypoint Entrypoint
		source     Source
		image      string
		wantRemedy string // empty if the arguments are accepted
	}{
		"CronJob without a command":      {EntrypointUnknown, SourceCronJob, "", "command of the CronJob"},
		"setting on Kubernetes":          {EntrypointUnknown, SourceKubernetesSetting, "", "from " + SettingName + " to a CronJob"},
		"setting on Docker":              {EntrypointUnknown, SourceDockerSetting, "", "ENTRYPOINT and no CMD"},
		"inspected image":                {EntrypointInspected, SourceContainer, "report:1", ""},
		"another image's entrypoint":     {EntrypointInspected, SourceContainer, "report:2", "leave out Image"},
		"own program with another image": {EntrypointOwn, SourceCronJob, "report:2", ""},
	} {
		configuration := mustParseConfiguration(t, `{"Visibility":"Public","Image":"report:1","ImagesWhitelist":["report:*"]}`)
		configuration.Entrypoint, configuration.Source = c.entrypoint, c.source
		request := Request{Args: []string{"printenv"}, Image: c.image}
		_, err := configuration.NewRun(request, AnonymousCaller)
		if (err == nil) != (c.wantRemedy == "") || (err != nil && !strings.Contains(err.Error(), c.wantRemedy)) {
			t.Errorf("%s: error for an anonymous caller = %v, want the remedy %q", name, err, c.wantRemedy)
		}
		for _, caller := range []Caller{KeyHolder, InternalCaller, ConfigurationOwner} {
			if _, err := configuration.NewRun(request, caller); err != nil {
				t.Errorf("%s: error for the caller %d = %v, want none", name, caller, err)
			}
		}
		if _, err := configuration.NewRun(Request{Image: c.image}, AnonymousCaller); err != nil {
			t.Errorf("%s: error without arguments = %v, want none", name, err)
		}
	}
}
