package detect

import (
	"fmt"
	"regexp"
	"testing"
)

func TestProcfileLinesThatDoNotRunAreReported(t *testing.T) {
	t.Parallel()
	for procfile, want := range map[string]string{
		"# ours\r\n\r\nweb: a\r\n  # b: c\nq: a\nq: b": `^\[\] <nil>$`,
		"web: a\nworker.mail: b":                       "Procfile:2: the line `worker.mail:` is ignored",
		"web: a\n\ncss : b":                            "Procfile:3: the line `css :` is ignored",
		"web: a\nworker:":                              "Procfile:2: the line `worker:` is ignored",
		"web: a\n  --key=secret:1":                     "Procfile:2: this line is ignored",
		"web: a\nweb: b":                               "Procfile:2: .* earlier `web`",
		"web: a\nrelease: b\nrelease: c":               "Procfile:3: .* earlier `release`",
		"web : a":                                      "Procfile:1: the line `web :` is ignored.*\nno web application",
	} {
		dir := t.TempDir()
		files{"Procfile": procfile}.write(t, dir)
		app, err := Detect(dir, nil, nil)
		if got := fmt.Sprint(app.Warnings, err); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("warnings and error for %q = %q, want a match for %q", procfile, got, want)
		}
	}
}
