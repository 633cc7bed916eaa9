package runs

import (
	"encoding/json"
	"testing"

	"github.com/moby/moby/api/types/image"

	"github.com/slimfaas/slimfaas/shared/job"
)

func TestArgsChooseProgramUnlessEntrypointFixesIt(t *testing.T) {
	const wrapper = `{"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["node"]}`
	for name, c := range map[string]struct {
		image, container string
		want             bool
	}{
		"command without an entrypoint":      {`{}`, `{"Entrypoint": null, "Cmd": ["echo", "report"]}`, true},
		"entrypoint that was cleared":        {wrapper, `{"Entrypoint": [""], "Cmd": ["report"]}`, true},
		"command behind the image's wrapper": {wrapper, `{"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["report"]}`, true},
		"image's command behind its wrapper": {wrapper, wrapper, true},
		"image that is gone":                 {`null`, `{"Entrypoint": ["report"], "Cmd": ["all"]}`, true},
		"own entrypoint with defaults":       {wrapper, `{"Entrypoint": ["report"], "Cmd": ["all"]}`, false},
		"image that has only an entrypoint":  {`{"Entrypoint": ["batch"]}`, `{"Entrypoint": ["batch"], "Cmd": null}`, false},
	} {
		source, sourceImage := backupContainer(), &image.InspectResponse{}
		for text, config := range map[*string]any{&c.container: source.Config, &c.image: &sourceImage.Config} {
			if err := json.Unmarshal([]byte(*text), config); err != nil {
				t.Fatal(err)
			}
		}
		template := must[*Template](t)(TemplateFromContainer(source, sourceImage))
		if got := template.Configuration.ArgsChooseProgram; got != c.want {
			t.Errorf("%s: ArgsChooseProgram = %t, want %t", name, got, c.want)
		}
	}
}

func TestJobOfTheSettingTakesAnonymousArgsOnlyBehindAnEntrypoint(t *testing.T) {
	configuration, _ := job.Configuration{Image: "report:1", Visibility: job.Public}.Complete()
	for inspection, wantAccepted := range map[string]bool{
		`null`:                          false,
		`{"Config": {"Cmd": ["node"]}}`: false,
		`{"Config": {"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["node"]}}`: false,
		`{"Config": {"Entrypoint": ["report"]}}`:                                true,
	} {
		var localImage *image.InspectResponse
		if err := json.Unmarshal([]byte(inspection), &localImage); err != nil {
			t.Fatal(err)
		}
		c := templateFromSetting("report", configuration, localImage).Configuration
		request := job.Request{Args: []string{"printenv"}}
		if _, err := c.NewRun(request, job.AnonymousCaller); (err == nil) != wantAccepted {
			t.Errorf("image %s: error for an anonymous caller = %v, want none: %t", inspection, err, wantAccepted)
		}
		if _, err := c.NewRun(request, job.KeyHolder); err != nil {
			t.Errorf("image %s: error for a key holder = %v, want none", inspection, err)
		}
	}
}
