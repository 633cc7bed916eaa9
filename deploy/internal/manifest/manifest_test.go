package manifest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// readManifestTexts writes the texts to a.yaml, b.yaml and so on in one directory, and reads the files as one
// manifest. vars holds the values for ${NAME} references, and may be nil.
func readManifestTexts(t *testing.T, vars Variables, texts ...string) (*Manifest, error) {
	t.Helper()
	dir := t.TempDir()
	files := make([]string, len(texts))
	for i, text := range texts {
		files[i] = filepath.Join(dir, string(rune('a'+i))+".yaml")
		if err := os.WriteFile(files[i], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return Read(files, vars)
}

const minimalManifest = `
functions:
  hello:
    command: [./run, --port, "{port}"]
    annotations: {SlimFaas/Function: "true"}
`

func TestDefaults(t *testing.T) {
	t.Parallel()
	m, err := readManifestTexts(t, nil, minimalManifest)
	if err != nil {
		t.Fatal(err)
	}
	if m.Name != "slimfaas-local" {
		t.Errorf("Name = %q, want slimfaas-local", m.Name)
	}
	if want := (Cluster{Nodes: 3, Edges: 1, Scalers: 1, EntrypointPort: 30021}); m.Cluster != want {
		t.Errorf("Cluster = %+v, want %+v", m.Cluster, want)
	}
	if want := (PortRange{5000, 5999}); m.Ports != want {
		t.Errorf("Ports = %+v, want %+v", m.Ports, want)
	}
	if m.State.Ephemeral || m.State.Directory != filepath.Join(m.Dir, ".slimfaas/slimfaas-local") {
		t.Errorf("State = %+v, want it kept in .slimfaas/slimfaas-local below %s", m.State, m.Dir)
	}
	f := m.Functions[0]
	// By default there is no shutdown hook path, and SIGKILL follows SIGTERM after 5 s.
	if want, _ := function.ReadHealth(nil); !reflect.DeepEqual(f.Health, want) {
		t.Errorf("Health = %+v, want %+v", f.Health, want)
	}
	if want := (Shutdown{Timeout: 5 * time.Second}); f.Shutdown != want {
		t.Errorf("Shutdown = %+v, want %+v", f.Shutdown, want)
	}
	if f.Dir != m.Dir {
		t.Errorf("Dir of the function = %q, want %q", f.Dir, m.Dir)
	}
	if got := f.Spec.TimeoutSecondBeforeSetReplicasMin; got != 300 {
		t.Errorf("TimeoutSecondBeforeSetReplicasMin = %v, want 300", got)
	}
	if got := f.MaxReplicas(); got != 1 {
		t.Errorf("MaxReplicas() = %d, want 1", got)
	}
}

func TestReadHealthCheck(t *testing.T) {
	t.Parallel()
	for healthYAML, want := range map[string]function.Health{
		"health: {path: /up, headers: {Accept: text/html, X-N: 3}, contains: 42}": {
			Path: "/up", Headers: map[string]string{"Accept": "text/html", "X-N": "3"}, Contains: "42",
		},
		"health: {successThreshold: 3, periodSeconds: 2}": {
			Path: "/health", SuccessThreshold: 3, Period: 2 * time.Second,
		},
		// A check without a Path only opens a TCP connection.
		"health: {tcp: true}":   {},
		"health: {tcp: 36390}":  {Port: 36390},
		"health: {none: true}":  {None: true},
		"health: {port: 8081}":  {Path: "/health", Port: 8081},
		"health: {tcp: \"81\"}": {Port: 81},
	} {
		m, err := readManifestTexts(t, nil,
			strings.Replace(minimalManifest, "    command:", "    "+healthYAML+"\n    command:", 1))
		if err != nil {
			t.Errorf("reading a function with %s failed: %v", healthYAML, err)
			continue
		}
		defaults, _ := function.ReadHealth(nil)
		want.SuccessThreshold, want.Period = max(want.SuccessThreshold, 1), max(want.Period, defaults.Period)
		want.Timeout = defaults.Timeout
		want.StartupTimeout = defaults.StartupTimeout
		if got := m.Functions[0].Health; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", healthYAML, got, want)
		}
	}
}

func TestFilesMergeFromLeftToRight(t *testing.T) {
	t.Parallel()
	base := `
name: base
cluster: {nodes: 3, entrypointPort: 31000}
functions:
  hello:
    command: [a, b]
    annotations: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "1"}
    environment: {KEEP: k, DROP: d}
  gone:
    command: [x]
    annotations: {SlimFaas/Function: "true"}
processes:
  web: {command: [w], port: auto}
`
	overlay := `
NAME: over
Cluster: {Nodes: 1}
functions:
  gone: null
  hello:
    COMMAND: [c]
    annotations: {SlimFaas/ReplicasMin: "2"}
    environment: {DROP: null, NEW: n}
    health: {path: /up}
  never: null
processes: null
`
	m, err := readManifestTexts(t, nil, base, overlay)
	if err != nil {
		t.Fatal(err)
	}
	f := m.Functions[0]
	if m.Name != "over" {
		t.Errorf("Name = %q, want %q", m.Name, "over")
	}
	if m.Cluster.Nodes != 1 || m.Cluster.EntrypointPort != 31000 {
		t.Errorf("Cluster = %+v, want 1 node and the entrypoint port 31000", m.Cluster)
	}
	if len(m.Functions) != 1 {
		t.Errorf("Functions = %+v, want 1", m.Functions)
	}
	if len(m.Processes) != 0 {
		t.Errorf("Processes = %+v, want none", m.Processes)
	}
	if !slices.Equal(f.Command, []string{"c"}) {
		t.Errorf("Command = %q, want only c", f.Command)
	}
	if f.Spec.ReplicasMin != 2 {
		t.Errorf("ReplicasMin = %d, want 2", f.Spec.ReplicasMin)
	}
	if len(f.Environment) != 2 || f.Environment["NEW"] != "n" {
		t.Errorf("Environment = %q, want 2 variables, with NEW=n", f.Environment)
	}
	if f.Health.Path != "/up" {
		t.Errorf("Health.Path = %q, want /up", f.Health.Path)
	}
}

func TestErrorsIncludeKeyAndLine(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, text, want string }{
		{"unknown key", "clusters: {}\n" + minimalManifest, "a.yaml:1: clusters: unknown key"},
		{"misspelled key gets a hint", "functions:\n  hello:\n    comand: [x]\n",
			"a.yaml:3: functions.hello.comand: unknown key; valid keys: annotations, command, debugUrl, environment, " +
				"environmentFile, health, shutdown, watch, workingDirectory (did you mean command?)"},
		{"duplicate key", "name: a\nname: b\n", "a.yaml:2: name: duplicate key, first defined on line 1"},
		{"duplicate key in different case", "cluster:\n  nodes: 1\n  Nodes: 3\n", "a.yaml:3: cluster.nodes: duplicate key"},
		{"duplicate annotation", "functions:\n  hello:\n    annotations:\n      a: x\n      a: y\n",
			"a.yaml:5: functions.hello.annotations.a: duplicate key"},
		{"second document", minimalManifest + "---\nname: x\n", "a second YAML document starts here"},
		{"invalid YAML", "a: [", "is not valid YAML"},
		{"Latin-1", "name: x\nprocesses:\n  caf\xe9: {}\n", "a.yaml:3: is not valid UTF-8"},
		{"tab indentation", "cluster:\n\tnodes: 1\n", "a.yaml:2: is indented with a tab"},
		{"list for a mapping", "cluster: [1]\n", "a.yaml:1: cluster: must be a mapping, found a list"},
		{"mapping in a command", "functions:\n  hello:\n    command: [{a: b}]\n",
			"functions.hello.command[0]: must be a single value"},
		{"two nodes", "cluster: {nodes: 2}\n", "cluster.nodes: 2 nodes are not supported, because the queue would stop"},
		{"four nodes", "cluster: {nodes: 4}\n", "4 nodes are not supported"},
		{"seven nodes", "cluster: {nodes: 7}\n", "must be a whole number 1–5"},
		{"unknown schema version", "schemaVersion: 2\n", "schemaVersion: must be 1"},
		{"invalid stack name", "name: \"a b\"\n", "name: must have 1 to 63 letters"},
		{"log level", "cluster: {nodeLogLevel: loud}\n", "nodeLogLevel: must be one of"},
		{"invalid state mode", "state: {mode: maybe}\n", "state.mode: must be persistent or ephemeral"},
		{"port out of range", "cluster: {entrypointPort: 70000}\n", "entrypointPort: must be a whole number 1–65535"},
		// The entry port, 30021 by default, is where the first edge, edge-0, accepts calls. "Live page" is the
		// message's term for the dashboard.
		{"dashboard on the entry port", "cluster: {pagePort: 30021}\n", "the dashboard of edge-0 is already used by edge-0"},
		{"port of last edge exceeds 65535", "cluster: {entrypointPort: 65535, edges: 2}\n",
			"port 65536 for edge-1 is above 65535"},
		{"reversed port range", "processPorts: {from: 6000, to: 5000}\n", "from (6000) is greater than to (5000)"},
		{"entry port inside processPorts", "processPorts: {from: 30000, to: 30100}\n",
			"port 30021 for edge-0 is within processPorts 30000–30100"},
		{"Raft port equals entry port", "cluster: {raftPortBase: 30020}\n",
			"port 30021 for Raft of queue-1 is already used by edge-0"},
		{"process port equals entry port", "processes: {web: {command: [x], port: 30021}}\n",
			"port 30021 for process web is already used by edge-0"},
		{"not enough ports",
			"processPorts: {from: 5000, to: 5001}\nfunctions: {hello: {command: [x], annotations: {SlimFaas/Function: " +
				"\"true\", SlimFaas/ReplicasAtStart: \"3\"}}}\n",
			"2 ports (5000–5001) are not enough: the functions at their maximum replica counts and the processes need 3"},
		{"function name", "functions: {Hello: {command: [x], annotations: {SlimFaas/Function: \"true\"}}}\n",
			"functions.Hello: a function's name must have 1 to 63 lowercase letters"},
		{"hyphen at the end", "functions: {ab-: {command: [x], annotations: {SlimFaas/Function: \"true\"}}}\n",
			"no hyphen at the start or end"},
		{"non-boolean function annotation", "functions: {hello: {command: [x], annotations: {SlimFaas/Function: perhaps}}}\n",
			`must be "true", found "perhaps"`},
		{"function annotation in lowercase",
			"functions: {hello: {command: [x], annotations: {slimfaas/function: \"true\"}}}\n",
			"slimfaas/function must be spelled SlimFaas/Function"},
		{"no command", "functions: {hello: {annotations: {SlimFaas/Function: \"true\"}}}\n",
			"functions.hello: command is missing"},
		{"debugUrl", "functions: {hello: {debugUrl: \"https://x\", annotations: {SlimFaas/Function: \"true\"}}}\n",
			"debugUrl: must be http://host:port"},
		{"debugUrl uses the entry port",
			"functions: {hello: {debugUrl: \"http://127.0.0.1:30021\", annotations: {SlimFaas/Function: \"true\"}}}\n",
			"port 30021 is already used by edge-0"},
		{"health path",
			"functions: {hello: {command: [x], health: {path: up}, annotations: {SlimFaas/Function: \"true\"}}}\n",
			"health.path: must be a path"},
		{"health headers",
			"functions: {hello: {command: [x], health: {headers: {\"a b\": c}}, annotations: {SlimFaas/Function: \"true\"}}}\n", "health.headers.a b: must be a valid header name"},
		{"health with both tcp and path",
			"functions: {hello: {command: [x], health: {tcp: true, path: /up}, annotations: {SlimFaas/Function: \"true\"}}}\n",
			"health.tcp: must be no path"},
		{"health with both none and path",
			"functions: {hello: {command: [x], health: {none: true, path: /up}, annotations: {SlimFaas/Function: \"true\"}}}\n", "health.none: must be no other probe setting"},
		{"health as both key and annotation",
			"functions: {hello: {command: [x], health: {path: /up}, annotations: {SlimFaas/Function: " +
				"\"true\", SlimFaas/Health: '{}'}}}\n", "health: is also set by the annotation SlimFaas/Health: remove"},
		{"health period",
			"functions: {hello: {command: [x], health: {periodSeconds: 0}, annotations: {SlimFaas/Function: \"true\"}}}\n",
			"periodSeconds: must be a whole number of seconds from 1 to"},
		{"process port", "processes: {web: {command: [x], port: some}}\n", "port: must be none, auto or a port"},
		{"process without the port it uses", "processes: {web: {command: [x, \"{port}\"]}}\n",
			"{port} is used, but there is no port"},
		{"process policy", "processes: {web: {command: [x], restartPolicy: often}}\n",
			"restartPolicy: must be always, onFailure or never"},
		{"undefined variable", "name: ${NAME}\n",
			"a.yaml:1: name: ${NAME} is set neither in the environment nor in an env file"},
	} {
		_, err := readManifestTexts(t, nil, c.text)
		var invalid InvalidError
		if !errors.As(err, &invalid) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got\n%v\nwant %s", c.name, err, c.want)
		}
	}
}

func TestEmptyFileCausesWarning(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "\n# functions:\n", "\ufeff"} {
		m, err := readManifestTexts(t, nil, text)
		if err != nil || len(m.Warnings) != 1 || !strings.HasSuffix(m.Warnings[0].String(), "a.yaml: is empty") {
			t.Errorf("reading %q = %+v, %v, want one warning that a.yaml is empty", text, m, err)
		}
	}
}

func TestAllErrorsAreReportedAtOnce(t *testing.T) {
	t.Parallel()
	_, err := readManifestTexts(t, nil, "cluster: {nodes: 2}\nbogus: 1\nfunctions: {Bad: {}}\n", "other: 2\n")
	var invalid InvalidError
	if !errors.As(err, &invalid) || len(invalid) < 5 {
		t.Errorf("error = %v, want an InvalidError with at least 5 problems", err)
	}
}

func TestVariablesAreExpandedAndNeverShown(t *testing.T) {
	t.Parallel()
	env := filepath.Join(t.TempDir(), ".env")
	if err := os.WriteFile(env, []byte("# a comment\nexport SECRET='hunter2'\nPORT=\"31000\"\nBAD=hunter3\n"),
		0o600); err != nil {
		t.Fatal(err)
	}
	vars := NewVariables([]string{"HOME=/home/x"})
	if _, err := vars.LoadEnvFiles([]string{env}); err != nil {
		t.Fatal(err)
	}
	m, err := readManifestTexts(t, vars, minimalManifest+"    environment: {KEY: \"a-${SECRET}\", LITERAL: "+
		"\"$${SECRET}\", QUERY: \"sum($x) ${not a variable}\", PATH2: \"${HOME}/bin\"}\n"+
		"cluster: {entrypointPort: \"${PORT}\"}\n")
	if err != nil {
		t.Fatal(err)
	}
	got := m.Functions[0].Environment
	want := map[string]string{
		"KEY": "a-hunter2", "LITERAL": "${SECRET}", "QUERY": "sum($x) ${not a variable}", "PATH2": "/home/x/bin",
	}
	for k, v := range want {
		if got[k] != v {
			t.Errorf("%s is %q, want %q", k, got[k], v)
		}
	}
	if m.Cluster.EntrypointPort != 31000 {
		t.Errorf("a number from a variable became %d", m.Cluster.EntrypointPort)
	}
	_, err = readManifestTexts(t, vars,
		"name: \"${BAD} ${BAD}\"\ncluster: {nodes: \"${BAD}\", nodeLogLevel: \"${BAD}\"}\nstate: {mode: \"${BAD}\"}\n")
	if err == nil || strings.Contains(err.Error(), "hunter") || !strings.Contains(err.Error(), "***") {
		t.Errorf("the error does not mask the variables: %v", err)
	}
	// The first file has the key `annotations` twice.
	m, err = readManifestTexts(t, vars, minimalManifest+"    annotations: null\n",
		"functions: {hello: {annotations: {SlimFaas/Function: \"true\", SlimFaas/ReplicasMin: \"${BAD}\"}}}")
	if err == nil {
		t.Errorf("a double key passed: %+v", m)
	}
	m, err = readManifestTexts(t, vars, minimalManifest,
		"functions: {hello: {annotations: {SlimFaas/ReplicasMin: \"${BAD}\"}}}")
	// Broken lists invalid annotations and job settings, which do not make Read fail.
	if err != nil || len(m.Broken) != 1 || strings.Contains(m.Broken[0].String(), "hunter") {
		t.Errorf("an invalid annotation was reported as %v, %v", m.Broken, err)
	}
}

func TestEnvFileErrorNamesLineButNotContent(t *testing.T) {
	t.Parallel()
	env := filepath.Join(t.TempDir(), ".env")
	if err := os.WriteFile(env, []byte("A=1\nhunter2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := NewVariables(nil).LoadEnvFiles([]string{env})
	if err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Fatalf("LoadEnvFiles() error = %v, want it to name line 2", err)
	}
	if strings.Contains(err.Error(), "hunter2") {
		t.Errorf("LoadEnvFiles() error = %v, want it not to quote the line", err)
	}
}

func TestInvalidJobAffectsOnlyThatJob(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, fields string
		wantRunnable bool
		want         string
	}{
		{"a-name-of-more-than-thirty-letters", "", false, "3 to 30 lowercase letters"},
		{"Capital", "", false, "3 to 30 lowercase letters"},
		{"retries", "backoffLimit: 1000", true, "backoffLimit: must be a whole number 0–100"},
		{"ttl-too-large", "ttlSecondsAfterFinished: 99999999999", true, "ttlSecondsAfterFinished"},
		{"bad-restart-policy", "restartPolicy: Always", true, "restartPolicy: must be Never"},
		{"bad-job-annotation", "annotations: {SlimFaas/Job: maybe}", false, `must be "true", found "maybe"`},
		{"no-command", "command: []", false, "command is missing"},
		{"empty-variable-name", `environment: {"": x}`, false, "environment"},
	} {
		text := fmt.Sprintf("jobs:\n  good: {command: [x], annotations: {SlimFaas/Job: \"true\"}}\n"+
			"  %s: {command: [x], annotations: {SlimFaas/Job: \"true\"}}\n", c.name)
		m, err := readManifestTexts(t, nil, minimalManifest, text, fmt.Sprintf("jobs: {%s: {%s}}\n", c.name, c.fields))
		if err != nil || len(m.Functions) != 1 {
			t.Errorf("manifest with the job %s = %+v, %v, want it read with its one function", c.name, m, err)
			continue
		}
		if len(m.Broken) != 1 || !strings.Contains(m.Broken[0].String(), c.want) ||
			!strings.Contains(m.Broken[0].Key, "jobs."+c.name) {
			t.Errorf("%s: reported as %v, want %q", c.name, m.Broken, c.want)
		}
		jobIndex := slices.IndexFunc(m.Jobs, func(j Job) bool { return j.Name == c.name })
		if (jobIndex >= 0) != c.wantRunnable || jobIndex >= 0 && (len(m.Jobs[jobIndex].Problems) != 1 ||
			*m.Jobs[jobIndex].Configuration.BackoffLimit != 1) {
			t.Errorf("%s: the jobs are %+v", c.name, m.Jobs)
		}
		if !slices.ContainsFunc(m.Jobs, func(j Job) bool { return j.Name == "good" && len(j.Problems) == 0 }) {
			t.Errorf("%s: the good job is not there: %+v", c.name, m.Jobs)
		}
	}
}

func TestInvalidAnnotationDoesNotInvalidateManifest(t *testing.T) {
	t.Parallel()
	m, err := readManifestTexts(t, nil, minimalManifest, `
functions:
  broken:
    command: [x]
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: many
      SlimFaas/Configuration: '{"DefaultSync":{"HttpTimeout":"x"}}'
`)
	if err != nil {
		t.Fatal(err)
	}
	if len(m.Functions) != 2 || len(m.Broken) != 2 {
		t.Fatalf("functions %d, broken %v", len(m.Functions), m.Broken)
	}
	for _, p := range m.Broken {
		if line := map[bool]int{true: 7, false: 8}[strings.Contains(p.Key, "ReplicasMin")]; p.Line != line ||
			!strings.HasPrefix(p.Key, "functions.broken.annotations.SlimFaas/") {
			t.Errorf("problem %q, want line %d", p, line)
		}
	}
}

func TestAliasesAreResolvedAndAliasBombsRejected(t *testing.T) {
	t.Parallel()
	m, err := readManifestTexts(t, nil, `
functions:
  first: {command: &c [run], annotations: &a {SlimFaas/Function: "true"}}
  second: {command: *c, annotations: *a}
`)
	if err != nil {
		t.Fatalf("reading a manifest with aliases failed: %v", err)
	}
	if len(m.Functions) != 2 || m.Functions[1].Command[0] != "run" {
		t.Errorf("Functions = %+v, want 2, the second with the command run", m.Functions)
	}
	// An alias bomb is a small document whose nested YAML aliases expand exponentially.
	bomb := "functions:\n  f: {command: &l0 [" + strings.Repeat("x,", 50) + "x]}\n"
	bomb += "jobs:\n"
	for i := range 5 {
		name, previousName := string(rune('a'+i)), string(rune('a'+i-1))
		if i == 0 {
			bomb += "  a: &a {environment: {k: v}}\n"
			continue
		}
		bomb += "  " + name + ": &" + name + " {environment: {" + strings.Repeat("q: *"+previousName+",", 60) + "}}\n"
	}
	if _, err := readManifestTexts(t, nil, bomb); err == nil {
		t.Error("a bomb passed")
	}
}

func TestKeysAreCaseInsensitive(t *testing.T) {
	t.Parallel()
	m, err := readManifestTexts(t, nil, `
SCHEMAVERSION: "1"
Cluster: {NODES: 5, raftportbase: 3262, NodeHttpPortBase: 30022, nodeloglevel: information}
PROCESSPORTS: {FROM: 5100, To: 5200}
State: {Mode: Ephemeral}
Processes: {api: {Command: [x], Port: AUTO, RestartPolicy: OnFailure}}
`)
	if err != nil {
		t.Fatal(err)
	}
	if c := m.Cluster; c.Nodes != 5 || c.RaftPortBase != 3262 || c.LogLevel != "info" {
		t.Errorf("Cluster = %+v, want Nodes 5, RaftPortBase 3262 and LogLevel info", c)
	}
	if m.Ports.From != 5100 {
		t.Errorf("Ports.From = %d, want 5100", m.Ports.From)
	}
	if !m.State.Ephemeral {
		t.Errorf("State = %+v, want it ephemeral", m.State)
	}
	if p := m.Processes[0]; !p.AutoPort || p.Restart != RestartOnFailure {
		t.Errorf("process = %+v, want an automatic port and restart policy %v", p, RestartOnFailure)
	}
	// nodeHttpPortBase is accepted, but with a warning.
	if len(m.Warnings) != 1 || !strings.Contains(m.Warnings[0].String(), "nodeHttpPortBase") {
		t.Errorf("Warnings = %v, want one about nodeHttpPortBase", m.Warnings)
	}
}

func TestKeysOfDotnetAreAccepted(t *testing.T) {
	t.Parallel()
	m, err := readManifestTexts(t, nil, `
schemaVersion: 1
cluster: {exposeLogs: true, nodeH2cPortBase: 30031}
functions:
  shop:
    command: [x]
    annotations:
      SlimFaas/MinActiveReplicas: "2"
      SlimFaas/Schedule: '{"TimeZoneID": "UTC", "Default": {"ScaleDownTimeout": [{"MinActiveReplicas": 4}]}}'
`)
	if err != nil {
		t.Fatal(err)
	}
	if len(m.Warnings) != 1 || !strings.Contains(m.Warnings[0].String(), "nodeH2cPortBase") {
		t.Errorf("Warnings = %v, want one about nodeH2cPortBase", m.Warnings)
	}
	if got := m.Functions[0].MaxReplicas(); got != 4 {
		t.Errorf("MaxReplicas() = %d, want the schedule's 4", got)
	}
}

func TestExpandPlaceholders(t *testing.T) {
	t.Parallel()
	text := "a-{port}-{replica}-{other}"
	if got, want := Expand(text, 5000, 2), "a-5000-2-{other}"; got != want {
		t.Errorf("Expand(%q, 5000, 2) = %q, want %q", text, got, want)
	}
	// Port 0 leaves the placeholder as it is.
	if got := Expand("{port}", 0, 0); got != "{port}" {
		t.Errorf("Expand({port}, 0, 0) = %q, want {port}", got)
	}
}

func TestDotNetDemoManifestsAreAccepted(t *testing.T) {
	t.Parallel()
	dir := os.Getenv("UPSTREAM_DEMO")
	if dir == "" {
		t.Skip("UPSTREAM_DEMO is not set to the demo directory of SlimFaas for .NET")
	}
	commandsOverlay := filepath.Join(t.TempDir(), "commands.yaml")
	text := "functions:\n"
	for _, name := range []string{"fibonacci1", "fibonacci2", "fibonacci3", "fibonacci4"} {
		text += "  " + name + ": {command: [/bin/demo-function], workingDirectory: /}\n"
	}
	text += "jobs: {fibonacci: {environment: {FIBONACCI_API_KEY: null}}}\nprocesses: null\n"
	if err := os.WriteFile(commandsOverlay, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	vars := Variables{"FIBONACCI_API_KEY": "k"}
	m, err := Read([]string{
		filepath.Join(dir, "slimfaas.local.yaml"), filepath.Join(dir, "slimfaas.local.dev.yaml"), commandsOverlay,
	}, vars)
	if err != nil {
		t.Fatal(err)
	}
	if len(m.Functions) != 4 || len(m.Jobs) != 2 || len(m.Processes) != 0 {
		t.Errorf("manifest has %d functions, %d jobs and %d processes, want 4, 2 and 0",
			len(m.Functions), len(m.Jobs), len(m.Processes))
	}
	if len(m.Broken) != 0 {
		t.Errorf("Broken = %v, want none", m.Broken)
	}
	if m.Cluster.Nodes != 1 {
		t.Errorf("Cluster.Nodes = %d, want 1", m.Cluster.Nodes)
	}
	if !m.State.Ephemeral {
		t.Errorf("State = %+v, want it ephemeral", m.State)
	}
	f := m.Functions[0]
	if got := f.Annotations["prometheus.io/port"]; got != "{port}" {
		t.Errorf("prometheus.io/port of fibonacci1 = %q, want {port}", got)
	}
	if got := f.Environment["FIBONACCI_API_KEY"]; got != "k" {
		t.Errorf("FIBONACCI_API_KEY of fibonacci1 = %q, want %q", got, "k")
	}
	if got := f.MaxReplicas(); got != 3 {
		t.Errorf("MaxReplicas() of fibonacci1 = %d, want 3", got)
	}
	m, err = Read([]string{filepath.Join(dir, "slimfaas.local.benchmark.yaml")}, nil)
	if err != nil || len(m.Functions) != 2 || m.Functions[0].DebugURL != "http://127.0.0.1:31080" {
		t.Errorf("benchmark manifest = %+v, %v, want 2 functions, the first debugged at http://127.0.0.1:31080", m, err)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(minimalManifest)
	f.Add("cluster: {nodes: ${A}}\nfunctions: &a {x: *a}\n")
	f.Add("processes: {a: {port: auto, command: [\"{port}\"]}}\njobs: null\n")
	// Property: any text gives a manifest or problems, never a panic, and never an empty error.
	f.Fuzz(func(t *testing.T, text string) {
		file := filepath.Join(t.TempDir(), "f.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		m, err := Read([]string{file}, Variables{"A": "1"})
		if (m == nil) == (err == nil) || err != nil && err.Error() == "" {
			t.Errorf("manifest %v, error %v", m, err)
		}
	})
}
