package job

import (
	"errors"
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
