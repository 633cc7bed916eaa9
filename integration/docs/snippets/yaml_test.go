package snippets

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

func TestYAMLExamplesAreValid(t *testing.T) {
	for _, page := range listPages(t) {
		t.Run(testName(page), func(t *testing.T) {
			for _, b := range readBlocks(t, page) {
				if b.language != "yaml" {
					continue
				}
				err := checkWellFormed(b.text)
				if err == nil && !slices.Contains(b.options, "other") {
					err = validate(t, completeExample(b.text))
				}
				if err != nil {
					t.Errorf("%s:%d: invalid YAML example: %v", page, b.line, err)
				}
			}
		})
	}
}

func testName(page string) string { return strings.TrimSuffix(filepath.Base(page), ".md") }

func checkWellFormed(text string) error {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document any
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

var (
	bareAnnotationsPattern = regexp.MustCompile(`^(#.*\n)*SlimFaas/`)
	jobAnnotationPattern   = regexp.MustCompile(`(?m)^SlimFaas/(Job|NumberParallelJob|Schedules|ActiveDeadline|Backoff)`)
	// dependentAnnotations lists the annotations that have no effect without another, and an example of that one.
	dependentAnnotations = [][2]string{
		{"SlimFaas/AsyncExcept:", "SlimFaas/AsyncPaths: /hooks"},
		{"SlimFaas/AsyncPaths:", "SlimFaas/Host: shop.example.com"},
		{"SlimFaas/ExclusiveMinStay:", "SlimFaas/ExclusiveGroup: gpu0"},
		{"SlimFaas/ExclusiveMaxWait:", "SlimFaas/ExclusiveGroup: gpu0"},
		{"SlimFaas/StreamMaxAge:", "SlimFaas/SubscribeStream: orders"},
		{"SlimFaas/StreamMaxLength:", "SlimFaas/SubscribeStream: orders"},
		{"SlimFaas/TcpAllowFrom:", "SlimFaas/Listen: 5432/tcp"},
	}
)

// completeExample puts a bare list of annotations into a local manifest, or into a Service or Namespace if that is
// where they belong. It returns any other example as it is.
func completeExample(text string) string {
	if !bareAnnotationsPattern.MatchString(text) {
		return text
	}
	if strings.HasPrefix(text, "SlimFaas/TargetFunction:") {
		return "apiVersion: v1\nkind: Service\nspec: {ports: [{name: http, port: 80}]}\n" +
			"metadata:\n  name: shop\n  annotations:\n    " + text
	}
	if strings.HasPrefix(text, "SlimFaas/Preview:") || strings.HasPrefix(text, "SlimFaas/SleepAll:") {
		return "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: pr-7\n  annotations:\n    " + text
	}
	for _, pair := range dependentAnnotations {
		if required, _, _ := strings.Cut(pair[1], " "); strings.Contains(text, pair[0]) && !strings.Contains(text, required) {
			text += pair[1] + "\n"
		}
	}
	section := "functions"
	if jobAnnotationPattern.MatchString(text) && !strings.Contains(text, `"Path":`) { // a scheduled call
		section = "jobs"
	}
	const indent = "\n      "
	start := section + ":\n  shop:\n    command: sleep 1\n"
	if strings.Contains(text, "5432/tcp") {
		start += "    health: {command: [pg_isready]}\n"
	}
	return start + "    annotations:" + indent + strings.ReplaceAll(text, "\n", indent)
}

// machineWarningPattern matches the warnings that depend on what is installed, rather than on the example.
var machineWarningPattern = regexp.MustCompile(`(?m)^warning: .* (is not in PATH|does not exist)$`)

// validate runs `slimfaas validate` on a file with this text. A warning counts as a failure.
func validate(t *testing.T, text string) error {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string]string{"example.yaml": text, ".env": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return err
		}
	}
	command := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "validate", "example.yaml")
	command.Dir = dir
	command.Env = append(os.Environ(), "DB_PORT=6380") // which a guide tells its reader to set
	output, err := command.CombinedOutput()
	if err != nil || strings.Contains(machineWarningPattern.ReplaceAllString(string(output), ""), "warning") {
		return errors.New("slimfaas validate: " + string(output))
	}
	return nil
}
