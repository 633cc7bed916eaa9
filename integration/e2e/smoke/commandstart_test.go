package smoke

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Every command and every process of a local stack pays for the initialization of all packages in the executable.
func TestCommandStartsWithLittleWork(t *testing.T) {
	if harness.RaceEnabled() {
		t.Skip("the race detector changes what programs allocate")
	}
	const maxInitBytes = 5_500_000
	command := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "slimfaas"), "--version")
	command.Env = []string{"GODEBUG=inittrace=1,gctrace=1"}
	trace, err := command.CombinedOutput()
	harness.Must(t, err)
	initBytes := 0
	for _, match := range regexp.MustCompile(`(?m)^init .*, (\d+) bytes`).FindAllSubmatch(trace, -1) {
		n, err := strconv.Atoi(string(match[1]))
		harness.Must(t, err)
		initBytes += n
	}
	if initBytes == 0 || initBytes > maxInitBytes {
		t.Errorf("packages allocate %d bytes before main, want at most %d; use lazyregexp or sync.OnceValue:\n%s",
			initBytes, maxInitBytes, trace)
	}
	if strings.Contains(string(trace), "\ngc 1 ") {
		t.Error("slimfaas --version collected garbage, want no collection; see package shared/program/gctuning/startup")
	}
}
