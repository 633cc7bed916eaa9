package override

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// PausedFile is the file that lists the functions that an operator has paused, one per line, in the state
// directory of a single-machine installation. It is only a copy of the list that the queue stores. The scaler
// writes it for the local supervisor, which starts the functions' processes before the queue is up and must
// not start paused ones.
const PausedFile = "paused.txt"

// WritePaused replaces the list of paused functions in a state directory.
func WritePaused(dir string, names []string) error {
	err := atomicfile.WriteSync(filepath.Join(dir, PausedFile), []byte(strings.Join(names, "\n")))
	if err != nil {
		return fmt.Errorf("saving the list of paused functions: %w", err)
	}
	return nil
}

// ReadPaused returns the paused functions of a state directory, or none if there is no list.
func ReadPaused(dir string) []string {
	data, _ := os.ReadFile(filepath.Join(dir, PausedFile)) // an unreadable file counts as empty
	return strings.Fields(string(data))
}
