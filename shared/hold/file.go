package hold

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/slimfaas/slimfaas/shared/atomicfile"
)

// PausedFile is the file that lists the paused functions, one per line, in the state directory of a local
// installation. The queue stores the authoritative list. Scalers write this copy for the local supervisor,
// which starts functions before the queue is up.
const PausedFile = "paused.txt"

// WritePaused replaces the list of paused functions in a state directory.
func WritePaused(dir string, names []string) error {
	err := atomicfile.Write(filepath.Join(dir, PausedFile), []byte(strings.Join(names, "\n")))
	if err != nil {
		return fmt.Errorf("saving the list of paused functions: %w", err)
	}
	return nil
}

// ReadPaused returns the paused functions of a state directory, or none if there is no list.
func ReadPaused(dir string) []string {
	data, _ := os.ReadFile(filepath.Join(dir, PausedFile)) // the stack's own directory
	return strings.Fields(string(data))
}
