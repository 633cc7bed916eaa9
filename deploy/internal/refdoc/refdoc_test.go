package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

const repositoryRoot = "../../.."

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// requireBinDir returns $SLIMFAAS_BIN, or else a directory into which it builds the programs.
func requireBinDir(t *testing.T) string {
	t.Helper()
	if dir := os.Getenv("SLIMFAAS_BIN"); dir != "" {
		return dir
	}
	dir := t.TempDir()
	for _, program := range programs {
		if err := testkit.Build(filepath.Join(dir, program), "github.com/slimfaas/slimfaas/"+program); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestGeneratedFilesAreCurrent(t *testing.T) {
	t.Parallel()
	files, err := generate(t.Context(), repositoryRoot, requireBinDir(t))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got := must(os.ReadFile(filepath.Join(repositoryRoot, name))); string(got) != want {
			t.Errorf("%s is out of date; run make docs", name)
		}
	}
}

func TestDescriptionsThatDisagreeWithTheCodeAreRejected(t *testing.T) {
	testkit.SkipIfShort(t)
	t.Parallel()
	code := must(scanRepository(t.Context(), repositoryRoot, requireBinDir(t)))
	for _, c := range []struct{ old, replacement, want string }{
		{"name: SlimFaas/FixPaths", "name: SlimFaas/KeepPrefix", "SlimFaas/FixPaths has no description"},
		{"name: SlimFaas/FixPaths", "name: SlimFaas/Gone", "SlimFaas/Gone is not in the code"},
		{"name: ScaleFromZero", "name: Mode", "SlimFaas/Scale ScaleFromZero has no description"},
		{`default: "300"`, `default: "60"`, "60 is not the default"},
		{`default: "[2, 4, 8]"`, `default: "[2, 4]"`, "is not the default"},
		{"example: 2Gi", "example: large", "large is invalid"},
		{"default: Private", "default: Public", "Public is not the default"},
		{"name: cluster.tls", "name: cluster.ssl", "cluster.tls has no description"},
		{`default: "30021"`, `default: "8080"`, "8080 is not the default"},
	} {
		err := checkAnnotations(must(parsePage(strings.Replace(annotationsYAML, c.old, c.replacement, 1))), code)
		if err == nil {
			err = checkManifestKeys(must(parsePage(strings.Replace(manifestYAML, c.old, c.replacement, 1))))
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %q: got %v, want %q", c.replacement, err, c.want)
		}
	}
	code.metricHelp["edge"]["slimfaas_edge_functions"] = ""
	if _, err := renderMetrics(code); err == nil || !strings.Contains(err.Error(), "has no help text") {
		t.Errorf("a metric without help: got %v", err)
	}
}

func TestSchemaAcceptsExampleManifestsAndRejectsInvalidOnes(t *testing.T) {
	t.Parallel()
	// The compiler cannot load a file whose path contains %.
	schemaJSON := must(os.ReadFile(filepath.Join(repositoryRoot, "docs/reference/manifest.schema.json")))
	compiler := jsonschema.NewCompiler()
	schemaDocument := must(jsonschema.UnmarshalJSON(bytes.NewReader(schemaJSON)))
	if err := compiler.AddResource("mem:///schema", schemaDocument); err != nil {
		t.Fatal(err)
	}
	schema := must(compiler.Compile("mem:///schema"))
	validate := func(text []byte) error {
		var document any
		if err := yaml.Unmarshal(text, &document); err != nil {
			return err
		}
		return schema.Validate(document)
	}
	examples := must(filepath.Glob(filepath.Join(repositoryRoot, "docs/examples/*/slimfaas.local.yaml")))
	for _, path := range append(examples, filepath.Join(repositoryRoot, "deploy/local/slimfaas.local.yaml")) {
		if err := validate(must(os.ReadFile(path))); err != nil {
			t.Errorf("the schema rejects the example %s: %v", path, err)
		}
	}
	annotate := func(owners, annotation string) string {
		return owners + ": {shop: {command: x, annotations: {" + annotation + "}}}"
	}
	valid := []string{
		`cluster: {nodes: 3, edges: "${N}", tls: null, nodeLogLevel: debug}`,
		annotate("functions", "team: a, SlimFaas/StreamIdleTimeout: 1d12h, SlimFaas/SleepMode: stop"),
		annotate("jobs", "SlimFaas/Schedules: 0 8 * * *"),
		annotate("jobs", "SlimFaas/Schedules: [0 8 * * *, {Schedule: 0 9 * * *, Args: [a]}]"),
	}
	for _, s := range must(parsePage(annotationsYAML)).Sections {
		owners := map[bool]string{false: "functions", true: "jobs"}[s.ForJobs]
		for _, e := range s.Entries {
			valid = append(valid, annotate(owners, e.Name+": "+strconv.Quote(e.Example)))
			if strings.HasPrefix(e.Type, "JSON") || e.Type == "integer" {
				valid = append(valid, annotate(owners, e.Name+": "+e.Example))
			}
		}
	}
	for _, text := range valid {
		_, err := manifest.ReadText("m.yaml", []byte(text), manifest.Variables{"N": "2"})
		if err := errors.Join(err, validate([]byte(text))); err != nil {
			t.Errorf("the parser or the schema rejects the valid manifest %q: %v", text, err)
		}
	}
	for _, text := range []string{
		"function: {}", "functions: {shop: {cwd: x}}", "jobs: {report: {environment: [a]}}",
		"cluster: {nodes: 2}", "cluster: {edges: 17}", "cluster: {pagePort: 70000}", `cluster: {pagePort: "70000"}`,
		"cluster: {tls: maybe}", "state: {mode: forever}", "schemaVersion: 2",
		annotate("functions", "SlimFaas/ReplicaMin: 1"),
		annotate("functions", "SlimFaas/ReplicasMin: many"),
		annotate("functions", "SlimFaas/NumberParallelRequest: 0"),
		annotate("functions", "SlimFaas/StreamIdleTimeout: 5 weeks"),
		annotate("functions", "SlimFaas/DefaultVisibility: Privat"),
		annotate("functions", "SlimFaas/Schedule: {Default: {Days: weekdays}}"),
		annotate("functions", `SlimFaas/Schedule: {Default: {WakeUp: ["25:00"]}}`),
		annotate("functions", "SlimFaas/Scale: {ReplicasMax: 2}"),
		annotate("jobs", "SlimFaas/Schedules: daily"),
	} {
		if validate([]byte(text)) == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
