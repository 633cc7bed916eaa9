package manifest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// manifestWithEnvFile sets the variable OWN itself, which takes precedence over a value in .env.
const manifestWithEnvFile = `
functions:
  api: {command: x, environmentFile: .env, environment: {OWN: manifest}}
jobs:
  clean: {command: x, environmentFile: .env, environment: {OWN: manifest}, shutdown: {timeoutSeconds: 20}}
processes:
  worker: {command: x, environmentFile: .env, environment: {OWN: manifest}, shutdown: {timeoutSeconds: 30}}
`

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// readAsSupervisor reads manifestWithEnvFile as if it were in dir, and passes its Parts (the functions, jobs and
// processes) through JSON, as `slimfaas up` does when it sends them to the supervisor. It also returns the manifest's
// problems.
func readAsSupervisor(t *testing.T, dir string) (Parts, []Problem) {
	t.Helper()
	m, err := ReadText(filepath.Join(dir, "slimfaas.local.yaml"), []byte(manifestWithEnvFile), nil)
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := json.Marshal(m.Parts())
	if err != nil {
		t.Fatal(err)
	}
	parts, err := DecodeParts(encoded, nil)
	if err != nil {
		t.Fatal(err)
	}
	return parts, append(m.Warnings, m.Broken...)
}

func TestLoadEnvironmentReadsTheFileAgain(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, ".env")
	writeFile(t, file, "TOKEN=old\nREMOVED=1\nOWN=file\n")
	p, _ := readAsSupervisor(t, dir)
	// Environment is a snapshot from when the manifest was read.
	if got := p.Functions[0].Environment; !maps.Equal(got, Variables{"TOKEN": "old", "REMOVED": "1", "OWN": "manifest"}) {
		t.Errorf("Environment = %q, want the values from when the manifest was read", got)
	}

	writeFile(t, file, "TOKEN=new\nOWN=file\nhunter2\nALL=${TOKEN},${OWN},${HOME}\n")
	want := Variables{"TOKEN": "new", "OWN": "manifest", "ALL": "new,manifest,/home/me"}
	for kind, load := range map[string]func([]string) (map[string]string, []string, error){
		"function": p.Functions[0].LoadEnvironment, "job": p.Jobs[0].LoadEnvironment,
		"process": p.Processes[0].LoadEnvironment,
	} {
		// The argument of LoadEnvironment is the inherited environment, to which ${NAME} may refer.
		got, warnings, _ := load([]string{"HOME=/home/me", "TOKEN=shell"})
		if !maps.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", kind, got, want)
		}
		if len(warnings) != 1 || warnings[0] != file+":3: this line is ignored: it is not NAME=value" {
			t.Errorf("%s: warnings = %q, want only that line 3 of %s is ignored as it is not NAME=value",
				kind, warnings, file)
		}
	}

	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if _, _, err := p.Functions[0].LoadEnvironment(nil); err == nil || !strings.Contains(err.Error(), file) {
		t.Errorf("error without the file = %v, want one that names it", err)
	}
}

func TestMissingEnvFileIsAnErrorOfItsPrograms(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m, err := ReadText(filepath.Join(dir, "m.yaml"), []byte(manifestWithEnvFile), nil)
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, p := range m.Broken {
		keys = append(keys, p.Key)
	}
	if got, want := strings.Join(keys, " "), "functions.api jobs.clean processes.worker"; got != want {
		t.Errorf("programs with an error = %q, want %q", got, want)
	}
	loaders := []func([]string) (map[string]string, []string, error){
		m.Functions[0].LoadEnvironment, m.Jobs[0].LoadEnvironment, m.Processes[0].LoadEnvironment,
	}
	for i, load := range loaders {
		if _, _, err := load(nil); err == nil {
			t.Errorf("%s may start without its file, want an error", keys[i])
		}
	}
	writeFile(t, filepath.Join(dir, ".env"), "")
	for i, load := range loaders {
		if _, _, err := load(nil); err != nil {
			t.Errorf("error of %s with an empty file = %v, want none", keys[i], err)
		}
	}
}

func TestShellTakesPrecedenceOnlyOverImplicitEnvFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "Procfile"), "web: x\n")
	writeFile(t, filepath.Join(dir, ".env"), "DB=real\nURL=pg://${DB}\nSAME=1\nEMPTY=file\nSLIMFAAS_URL=file\n")
	shell := []string{"DB={port}", "SAME=1", "EMPTY=", "OTHER=1", "OWN=shell", "SLIMFAAS_URL=assigned"}
	m, err := ReadText(filepath.Join(dir, "m.yaml"), []byte(manifestWithEnvFile), NewVariables(shell))
	if err != nil {
		t.Fatal(err)
	}
	check := func(db, empty, winner string) {
		t.Helper()
		want := Variables{"DB": db, "URL": "pg://" + db, "SAME": "1", "EMPTY": empty, "OWN": "manifest", "SLIMFAAS_URL": "file"}
		for _, load := range []func([]string) (map[string]string, []string, error){
			m.Functions[0].LoadEnvironment, m.Processes[0].LoadEnvironment,
		} {
			got, _, _ := load(shell)
			for name, value := range got {
				got[name] = Expand(value, 5000, 0)
			}
			if !maps.Equal(got, want) {
				t.Errorf("environment = %q, want %q", got, want)
			}
		}
		if got, _, _ := m.Jobs[0].LoadEnvironment(shell); !maps.Equal(got, want) {
			t.Errorf("environment of the job = %q, want %q", got, want)
		}
		wantText := "the shell also sets DB, EMPTY; " + winner
		if got := m.ShadowWarnings(shell); len(got) != 1 || !strings.HasPrefix(got[0].Text, wantText) {
			t.Errorf("warnings = %v, want only %q", got, wantText)
		}
	}
	check("real", "file", "this file takes precedence")
	m.MarkEnvFilesImplicit()
	check("{port}", "", "the shell takes precedence")
}

func TestLoadEnvironmentWithoutFileReturnsEnvironment(t *testing.T) {
	t.Parallel()
	p, err := DecodeParts([]byte(`{"Functions":[{"Name":"api","Command":["x"],"Environment":{"A":"1"}}]}`), nil)
	if err != nil {
		t.Fatal(err)
	}
	got, warnings, _ := p.Functions[0].LoadEnvironment(nil)
	if !maps.Equal(got, Variables{"A": "1"}) || warnings != nil {
		t.Errorf("got %q, warnings %q", got, warnings)
	}
}

func TestEnvFileBesideProcfileIsOptional(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "Procfile"), "web: x\n")
	p, readWarnings := readAsSupervisor(t, dir)
	_, startWarnings, err := p.Functions[0].LoadEnvironment(nil)
	if len(readWarnings) > 0 || len(startWarnings) > 0 || err != nil {
		t.Errorf("problems = %v on reading, and %q, %v on starting, want none", readWarnings, startWarnings, err)
	}
	writeFile(t, filepath.Join(dir, ".env"), "A=1\n")
	if got, _, _ := p.Functions[0].LoadEnvironment(nil); got["A"] != "1" {
		t.Errorf("after the file was created: %q", got)
	}
}

func TestDirectoryBesideProcfileIsNoEnvFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "Procfile"), "web: x\n")
	if err := os.Mkdir(filepath.Join(dir, ".env"), 0o700); err != nil {
		t.Fatal(err)
	}
	p, readWarnings := readAsSupervisor(t, dir)
	if _, _, err := p.Functions[0].LoadEnvironment(nil); len(readWarnings) > 0 || err != nil {
		t.Errorf("problems = %v on reading, and %v on starting, want none", readWarnings, err)
	}
}

func TestImplicitEnvFileExtendsShellVariable(t *testing.T) {
	t.Parallel()
	f := Function{EnvironmentFile: writeEnvFile(t, "PATH=bin:${PATH}\nDB=${PATH}\n"), EnvironmentFileIsImplicit: true}
	got, _, _ := f.LoadEnvironment([]string{"PATH=/bin", "DB=real"})
	if want := (Variables{"PATH": "bin:/bin", "DB": "real"}); !maps.Equal(got, want) {
		t.Errorf("environment = %q, want %q", got, want)
	}
}

func TestSingleQuotesProtectPlaceholders(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, ".env"), "FORMAT='{port}/{replica}'\nBOTH={port} ${FORMAT}\n")
	p, _ := readAsSupervisor(t, dir)
	env, _, _ := p.Functions[0].LoadEnvironment(nil)
	// Expand replaces {port} with 5000 and {replica} with 1, except where they were in single quotes.
	if got := Expand(env["BOTH"], 5000, 1); got != "5000 {port}/{replica}" {
		t.Errorf("expanded BOTH of the function = %q, want %q", got, "5000 {port}/{replica}")
	}
	env, _, _ = p.Jobs[0].LoadEnvironment(nil)
	if env["FORMAT"] != "{port}/{replica}" || p.Functions[0].Environment["FORMAT"] != "{port}/{replica}" {
		t.Errorf("job: %q, snapshot: %q", env, p.Functions[0].Environment)
	}
}

func TestEnvFileExpansionIsBounded(t *testing.T) {
	t.Parallel()
	file := writeEnvFile(t, "A=0123456789\n"+strings.Repeat("A=${A}${A}\n", 100)+"LAST=1\n")
	env, warnings, _ := Function{EnvironmentFile: file}.LoadEnvironment(nil)
	// The one warning beyond the limit says how many more lines were ignored.
	if len(env["A"]) > maxExpandedBytes || env["LAST"] != "1" || len(warnings) != maxEnvFileWarnings+1 {
		t.Errorf("A has %d bytes, LAST is %q, warnings: %q", len(env["A"]), env["LAST"], warnings)
	}
}

func TestEnvFileFromPipeIsReadOnce(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fmt.Fprintln(w, "A=1")
	w.Close()
	m, err := ReadText("m.yaml", fmt.Appendf(nil, "functions: {api: {command: x, environmentFile: /dev/fd/%d}}",
		r.Fd()), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, warnings, _ := m.Functions[0].LoadEnvironment(nil); got["A"] != "1" || warnings != nil {
		t.Errorf("got %q, warnings %q", got, warnings)
	}
}

// In the files of --env-file, ${NAME} takes the shell's value even if a file defines NAME too.
func TestEnvFileFlagExpandsWithShellPrecedence(t *testing.T) {
	t.Parallel()
	vars := NewVariables([]string{"HOST=shell"})
	_, err := vars.LoadEnvFiles([]string{writeEnvFile(t, "HOST=file\nDB=shop"), writeEnvFile(t, "URL=${HOST}/${DB}")})
	if err != nil || vars["URL"] != "shell/shop" {
		t.Errorf("URL after LoadEnvFiles() = %q, %v, want shell/shop", vars["URL"], err)
	}
}

func TestShutdownTimeoutOfJobsAndProcesses(t *testing.T) {
	t.Parallel()
	p, _ := readAsSupervisor(t, t.TempDir())
	if got := p.Jobs[0].ShutdownTimeout; got != 20*time.Second {
		t.Errorf("ShutdownTimeout of the job = %v, want 20s", got)
	}
	if got := p.Processes[0].ShutdownTimeout; got != 30*time.Second {
		t.Errorf("ShutdownTimeout of the process = %v, want 30s", got)
	}
	m, err := ReadText("m.yaml", []byte("processes: {worker: {command: x}}"), nil)
	if err != nil || m.Processes[0].ShutdownTimeout != 0 {
		t.Errorf("without the key: %+v, %v", m, err)
	}
	_, err = ReadText("m.yaml", []byte("processes: {worker: {command: x, shutdown: {timeoutSeconds: 0}}}"), nil)
	if err == nil || !strings.Contains(err.Error(), "processes.worker.shutdown.timeoutSeconds") {
		t.Errorf("with 0 seconds: %v", err)
	}
}
