package agentstate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// An agent may exit before the queue has learned a run's result, and the queue would then start the run again. To
// prevent that, the agent stores results on disk, where it finds them after a restart, in one of two forms.

// ResultDir is the path of a directory with one file per finished run. It is for runs that are plain
// processes. Nothing else records their exit status, so the agent saves each result before it reports it.
type ResultDir string

func (d ResultDir) path(name string) string { return filepath.Join(string(d), name+".json") }

// Save writes the result of a finished run.
func (d ResultDir) Save(result wire.LocalRun) error {
	return writeJSONFile(d.path(result.Name), result)
}

// Remove deletes the result of a run. It succeeds if there is none.
func (d ResultDir) Remove(name string) error {
	if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing run result: %w", err)
	}
	return nil
}

// Read returns all readable results, and an error that names the files it could not read. A missing directory
// has no results.
func (d ResultDir) Read() (results []wire.LocalRun, err error) {
	files, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		name, isJSON := strings.CutSuffix(file.Name(), ".json")
		if !isJSON {
			continue
		}
		var result wire.LocalRun
		switch readErr := readJSONFile(d.path(name), &result); {
		case readErr != nil:
			err = errors.Join(err, readErr)
		case result.Name != name || !result.Ended():
			err = errors.Join(err, fmt.Errorf("%s does not contain the result of run %s", d.path(name), name))
		default:
			results = append(results, result)
		}
	}
	return results, err
}

// ResultFile is the path of a single file with all finished runs. It is for runs that are containers. Docker
// keeps their exit status, so the agent only has to save the results before it removes the containers.
type ResultFile string

// Save replaces the file's contents with results.
func (f ResultFile) Save(results []wire.LocalRun) error {
	return writeJSONFile(string(f), results)
}

// Read returns the finished runs that it could decode, even if it also returns an error. A missing file has
// no results.
func (f ResultFile) Read() ([]wire.LocalRun, error) {
	var runs []wire.LocalRun
	err := readJSONFile(string(f), &runs)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return filterFinished(runs), err
}

func filterFinished(runs []wire.LocalRun) (results []wire.LocalRun) {
	for _, run := range runs {
		if run.Ended() {
			results = append(results, run)
		}
	}
	return results
}

func writeJSONFile(path string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encoding %s: %w", path, err)
	}
	return atomicfile.Write(path, text)
}

func readJSONFile(path string, target any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err // already names the operation and the file
	}
	if err := json.Unmarshal(text, target); err != nil {
		return fmt.Errorf("decoding %s: %w", path, err)
	}
	return nil
}
