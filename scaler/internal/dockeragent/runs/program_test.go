package runs

import (
	"encoding/json"
	"testing"

	"github.com/moby/moby/api/types/image"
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
