package detect

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

func TestProcfileLinesThatDoNotRunAreReported(t *testing.T) {
	t.Parallel()
	for procfile, want := range map[string]string{
		"# ours\r\n\r\nweb: a\r\n  # b: c\nq: a\nq: b": `^\[\] <nil>$`,
		"web: a\nworker.mail: b":                       "Procfile:2: the line `worker.mail:` is ignored",
		"web: a\n\ncss : b":                            "Procfile:3: the line `css :` is ignored",
		"web: a\nworker:":                              "Procfile:2: the line `worker:` is ignored",
		"web: a\n  key=secret:1":                       "Procfile:2: this line is ignored",
		"---\nweb: a\n---":                             "Procfile:3: this line is ignored.* <nil>$",
		"web: a\nweb: b":                               "Procfile:2: .* earlier `web`",
		"web: a\nrelease: b\nrelease: c":               "Procfile:3: .* earlier `release`",
		"web : a":                                      "Procfile:1: the line `web :` is ignored.*\nProcfile: name your server's line",
	} {
		dir := t.TempDir()
		files{"Procfile": procfile}.write(t, dir)
		app, err := Detect(dir, nil, nil)
		if got := fmt.Sprint(app.Warnings, err); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("warnings and error for %q = %q, want a match for %q", procfile, got, want)
		}
	}
}

func TestProcfileThatWouldRunSomethingElseIsRefused(t *testing.T) {
	t.Parallel()
	for procfile, want := range map[string]string{
		"api: node .\nworker: node w.js":              "Procfile: name your server's line `web`.* api, worker.* add `web: npm start`$",
		"node server.js":                              "this line is ignored.*\nProcfile: name your",
		"release: a\nworker: b":                       "name your server's line `web`",
		"web : a\nworker: b":                          "the line `web :` is ignored.*\nProcfile: name your",
		"web: a\n  --api-key secret\n\n  -v\nq: b":    "^Procfile:1: .* `web: a --api-key \\*\\*\\* -v` on one line$",
		"web: a\nq: b \\\n  # old\n  c \\\n  d\nr: e": "^Procfile:2: .* `q: b c d` on one line$",
		"web: a; --port 80":                           "^Procfile:1: a command begins with `-`",
	} {
		dir := t.TempDir()
		files{"Procfile": procfile, "package.json": `{"scripts":{"start":"node ."}}`}.write(t, dir)
		if _, err := Detect(dir, nil, nil); err == nil || !regexp.MustCompile(want).MatchString(err.Error()) {
			t.Errorf("error for %q = %v, want a match for %q", procfile, err, want)
		}
	}
}

func TestSecondProcfileIsNamedAndCanBeChosen(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files{"Procfile": "web: production", "Procfile.dev": "web: development"}.write(t, dir)
	for chosen, want := range map[string]string{
		"":             "production [Procfile.dev: is not used, because there is a Procfile; to run it instead, use `slimfaas up -f Procfile.dev`]",
		"Procfile":     "production []",
		"Procfile.dev": "development []",
	} {
		app, err := WithOptions(dir, nil, Options{Procfile: chosen})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(app.Functions[0].Command, " ", app.Warnings); got != want {
			t.Errorf("command and warnings with the Procfile %q = %q, want %q", chosen, got, want)
		}
	}
	if _, err := WithOptions(dir, nil, Options{Procfile: "Procfile.test"}); err == nil {
		t.Error("a missing Procfile was accepted, want an error")
	}
}

func TestProcfileInVirtualenv(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files{"Procfile": "web: a\nseed: b\nrelease: ./migrate", venvPython: "", ".venv/bin/activate": ""}.write(t, dir)
	app, err := Detect(dir, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	m := mustReadManifest(t, dir, app)
	if j := m.Jobs[0]; j.MaxArgs != nil || !strings.HasSuffix(j.Command[2], `activate; ./migrate "$@"`) {
		t.Errorf("command of release = %q, want ./migrate to get the arguments", j.Command)
	}
	if got := m.Processes[0].Restart; got != manifest.RestartOnFailure {
		t.Errorf("restart policy of seed = %s, want onFailure", got)
	}
}
