package manifest_test

import (
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
)

func TestFormatCommandShowsWhatRuns(t *testing.T) {
	t.Parallel()
	script := func(text string) []string { return []string{"sh", "-c", text} }
	for want, argv := range map[string][]string{
		`app --title 'a  b' '' '$HOME' {port}`: {"app", "--title", "a  b", "", "$HOME", "{port}"},
		`app  --title "a  b"`:                  script(`app  --title "a  b"` + "\n"),
		`cd app; server --model; small.bin`:    script("# first\ncd app # there\nserver \\\n  --model\n  small.bin\n"),
		`if true; then server; fi`:             script("if true\nthen\n  # why\n  server\n  # end\nfi"),
		`a; b`:                                 script("a \\\n # off \\\n b"),
		`cat <<E\nx\nE`:                        script("cat <<E\nx\nE\n"),
		`a\n&& b`:                              script("a\n&& b"),
	} {
		if got := manifest.FormatCommand(argv); got != want {
			t.Errorf("FormatCommand(%q) = %s, want %s", argv, got, want)
		}
	}
}

func TestDisplayCommandHidesSecrets(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		`npm start`:                                 `npm start`,
		`[node, server.js, --port, "{port}"]`:       `node server.js --port {port}`,
		`app --db ${DB}`:                            `app --db ${DB}`,
		`[app, "${DB}"]`:                            `app ${DB}`,
		`A=hunter2 B="hunter 2" app --level=3`:      `A=*** B=*** app --level=3`,
		`[env, "A=hunter 2", app]`:                  `env A=*** app`,
		`[sh, -c, "A=hunter2 app"]`:                 `sh -c 'A=*** app'`,
		`redis-server --requirepass hunter2 --save`: `redis-server --requirepass *** --save`,
		`[app, --api-key=hunter2]`:                  `app --api-key=***`,
		`app postgres://me:hunter2@db/x?sig=abc`:    `app postgres://***@db/x?sig=***`,
		`"./migrate\nA=hunter2 app \\\n  -v\n"`:     `./migrate; A=*** app -v`,
		`[sh, -c, "./migrate\napp"]`:                `sh -c './migrate; app'`,
	} {
		m, err := manifest.ReadText(filepath.Join(t.TempDir(), "slimfaas.local.yaml"),
			[]byte("functions:\n  shop:\n    command: "+command+"\n"), manifest.NewVariables([]string{"DB=hunter2"}))
		if err != nil {
			t.Fatalf("ReadText() with the command %s failed: %v", command, err)
		}
		if got := m.Functions[0].DisplayCommand; got != want {
			t.Errorf("%s is shown as %s, want %s", command, got, want)
		}
	}
}
