package manifest

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func writeEnvFile(t *testing.T, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), ".env")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestEnvFiles(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]Variables{
		"":                                       {},
		"A=1\nB=2":                               {"A": "1", "B": "2"},
		"\ufeffA=1\r\nB=2\r\n":                   {"A": "1", "B": "2"},
		"# c\n\n  export A = 1 \n":               {"A": "1"},
		"A=info # or debug\nB=\"\" # note":       {"A": "info", "B": ""},
		"A=a#b\nB=#b\nC=":                        {"A": "a#b", "B": "#b", "C": ""},
		"A='$x \\n'\nB=\"a\\n\\\"b\\\\\"":        {"A": "$x \\n", "B": "a\n\"b\\"},
		"A=\"-----BEGIN\nabc\n-----END\"\nB=2":   {"A": "-----BEGIN\nabc\n-----END", "B": "2"},
		"URL=postgresql://${PGUSER}@db/a=b$$":    {"URL": "postgresql://${PGUSER}@db/a=b$$"},
		"A= # note\nB=\t#note\nC=#fff #note":     {"A": "", "B": "", "C": "#fff"},
		`A="^\d+\.pdf$"`:                         {"A": `^\d+\.pdf$`},
		`A=C:\new\"dir"`:                         {"A": `C:\new\"dir"`},
		"A=1\nB=${A}/${A}\nC=\"${B}\"\nD='${A}'": {"A": "1", "B": "1/1", "C": "1/1", "D": "${A}"},
		"A=1\nB=$A $$ ${A:-x} ${ A} ${A $${A}":   {"A": "1", "B": "$A $$ ${A:-x} ${ A} ${A $1"},
		"A=1\n" + `B="\${A} \\${A} \$5"`:         {"A": "1", "B": `${A} \1 $5`},
		"A=${B}\nB=\nC=<${B}>\nD=${A}":           {"A": "${B}", "B": "", "C": "<>", "D": "${B}"},
		"A='\\n #x'\nB=\"${A}\"\nB=${B}!":        {"A": `\n #x`, "B": `\n #x!`},
		"A='{port}'":                             {"A": "{port}"},
		"A=1\nA=2":                               {"A": "2"},
	} {
		got := Variables{}
		if _, err := got.LoadEnvFiles([]string{writeEnvFile(t, content)}); err != nil || !maps.Equal(got, want) {
			t.Errorf("%q is %q, %v, expected %q", content, got, err, want)
		}
	}
	// An error must name the line without quoting it. "hunter2" stands for a secret.
	for content, line := range map[string]string{
		"A=1\nhunter2": "line 2 is not", "A=\"x\ny\"\nhunter2 x=": "line 3 is not",
		"\n\nA=\"hunter2\n": "line 3 begins a value", "A='x' hunter2": "line 1 has more",
	} {
		_, err := Variables{}.LoadEnvFiles([]string{writeEnvFile(t, content)})
		if err == nil || !strings.Contains(err.Error(), line) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v, expected %q without the content", content, err, line)
		}
	}
}

func TestShellTakesPrecedenceOverEnvFiles(t *testing.T) {
	t.Parallel()
	vars := NewVariables([]string{"A=shell", "B=same"})
	// shadowed lists the variables for which the shell's value hides a different value in a file.
	shadowed, err := vars.LoadEnvFiles([]string{
		writeEnvFile(t, "A=file\nB=same\nC=first\nD=1"), writeEnvFile(t, "C=second"),
	})
	want := Variables{"A": "shell", "B": "same", "C": "second", "D": "1"}
	if err != nil || !maps.Equal(vars, want) || !slices.Equal(shadowed, []string{"A"}) {
		t.Errorf("got %q, shadowed %q, %v", vars, shadowed, err)
	}
}

func FuzzEnvFile(f *testing.F) {
	f.Add("A=1\nB='2'\nC=\"3\\n\" # x\n")
	f.Add("A='{port}'\nB=\"${A}\\${HOME}\"\nC=#${B}\x00\n")
	f.Fuzz(func(t *testing.T, content string) {
		lines, lastInvalidLine := strings.Count(content, "\n")+strings.Count(content, "\r")+1, 0
		// ${NAME} is looked up in the overrides (nil here), then on earlier lines, then in the defaults
		// (HOME).
		values, invalid := parseEnvFile(content, nil, Variables{"HOME": "/home/me"})
		for _, invalidLine := range invalid {
			if invalidLine.lineNumber <= lastInvalidLine || invalidLine.lineNumber > lines {
				t.Errorf("line %d of %d after line %d: %v", invalidLine.lineNumber, lines, lastInvalidLine, invalidLine.err)
			}
			lastInvalidLine = invalidLine.lineNumber
		}
		for name, value := range values {
			// The parser uses NUL as an internal escape marker. None may remain once Expand has filled in
			// {port} and {replica}, here with 1 and 0. maxExpandedBytes limits what ${NAME} references may
			// add.
			if got := Expand(value, 1, 0); strings.ContainsRune(got, 0) {
				t.Errorf("expanded value of %s = %q, want no NUL in it", name, got)
			}
			if limit := 2*len(content) + maxExpandedBytes; len(value) > limit {
				t.Errorf("value of %s has %d bytes, want at most %d", name, len(value), limit)
			}
		}
	})
}

// The manifest's `environment:` overrides its environmentFile. Warnings never quote the file's content, in
// which "hunter2" stands for a secret.
func TestEnvironmentFilePrecedenceAndWarnings(t *testing.T) {
	t.Parallel()
	file := writeEnvFile(t, "A=file\nB=${B}\nhunter2\nC='3'\n")
	manifest := strings.Replace(minimalManifest, "    command:",
		"    environment: {A: own}\n    environmentFile: "+file+"\n    command:", 1) +
		"jobs: {clean: {command: [x], environmentFile: absent.env, annotations: {SlimFaas/Job: \"true\"}}}\n" +
		"processes: {web: {command: [x], environmentFile: " + file + "}}\n"
	m, err := readManifestTexts(t, nil, manifest)
	if err != nil {
		t.Fatal(err)
	}
	if got := m.Functions[0].Environment; !maps.Equal(got, map[string]string{"A": "own", "B": "${B}", "C": "3"}) {
		t.Errorf("of the function: %q", got)
	}
	if got := m.Processes[0].Environment; !maps.Equal(got, map[string]string{"A": "file", "B": "${B}", "C": "3"}) {
		t.Errorf("of the process: %q", got)
	}
	var warnings []string
	for _, w := range append(m.Warnings, m.Broken...) {
		warnings = append(warnings, w.String())
	}
	all := strings.Join(warnings, "\n")
	if len(warnings) != 2 {
		t.Errorf("warnings = %q, want 2", warnings)
	}
	if want := file + ":3: "; !strings.HasPrefix(all, want) {
		t.Errorf("warnings = %q, want them to begin with %q", all, want)
	}
	if want := "absent.env cannot be read"; !strings.Contains(all, want) {
		t.Errorf("warnings = %q, want them to contain %q", all, want)
	}
	if strings.Contains(all, "hunter2") {
		t.Errorf("warnings = %q, want them not to quote the file", all)
	}
}
