package snippets

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// printHelp runs a command line in an empty directory, and checks that it prints only to standard output, succeeds and
// creates nothing.
func printHelp(t *testing.T, line string) string {
	t.Helper()
	words := strings.Fields(line)
	process := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), words[0]), words[1:]...)
	process.Dir = t.TempDir()
	process.Env = []string{"HOME=" + process.Dir, "QUEUE_DATA_DIR=" + process.Dir}
	var stderr strings.Builder
	process.Stderr = &stderr
	output, err := process.Output()
	if err != nil || stderr.Len() > 0 {
		t.Errorf("%s: error %v and standard error %q, want neither", line, err, stderr.String())
	}
	if strings.Count(string(output), "\n") < 3 || strings.Contains(string(output), "|---") {
		t.Errorf("%s printed %q, want its help", line, output)
	}
	if entries, _ := os.ReadDir(process.Dir); len(entries) > 0 {
		t.Errorf("%s created %v, want nothing", line, entries)
	}
	return string(output)
}

func TestEveryListedCommandOnlyPrintsHelp(t *testing.T) {
	t.Parallel()
	for program, want := range map[string][]string{
		"edge":   {"health", "pre-uninstall", "doctor", "sleep", "restart", "logs"},
		"queue":  {"health", "rejoin", "status", "backup"},
		"scaler": {"health", "certs", "docker-driver"},
	} {
		var listed []string
		listing := regexp.MustCompile(`(?m)^  (?:` + program + ` )?([a-z][a-z-]+) `)
		for _, match := range listing.FindAllStringSubmatch(printHelp(t, program+" --help"), -1) {
			if match[1] != program {
				listed = append(listed, match[1])
				printHelp(t, program+" "+match[1]+" --help")
			}
		}
		for _, name := range want {
			if !slices.Contains(listed, name) {
				t.Errorf("%s --help lists %v, want it to include %s", program, listed, name)
			}
		}
	}
}

func TestHelpFlagWorksAfterOtherArguments(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		"scaler certs init --help",
		"scaler certs init --dir secrets -h",
		"scaler certs renew --force --help",
		"scaler docker-driver sweep --all --help",
		"scaler docker-driver health --help",
		"queue rejoin 0123 --help",
		"queue restore backup --help",
		"edge pre-uninstall now --help",
		"slimfaas queue rejoin 0123 --help",
		"slimfaas queue backup file --help",
		"slimfaas up -d --help",
		"slimfaas init --help",
		"slimfaas lock name --help",
		"slimfaas run job --help",
		"local up --help",
		"allinone programs --help",
	} {
		printHelp(t, line)
	}
}
