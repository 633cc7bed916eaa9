package dockeragent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/slimfaas/slimfaas/scaler/internal/dockeragent/names"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// namesFileName is the file in the state directory that holds a JSON array of names.Entry.
const namesFileName = "names.json"

// loadNames reads the names file, if there is one. A damaged file is an error, because names could otherwise pass to
// other projects.
func (d *Driver) loadNames() error {
	if d.opts.StateDir == "" {
		return nil
	}
	path := filepath.Join(d.opts.StateDir, namesFileName)
	encoded, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(encoded, &d.savedNames)
	}
	if err != nil {
		return fmt.Errorf("reading %s: %w; %s", path, err, stateFileRemedy(err, "short names"))
	}
	for _, entry := range d.savedNames {
		d.names[entry.Service] = &entry
	}
	return nil
}

// stateFileRemedy says what to do about err in a file that records the owners of content. Permission is denied after
// the container's user has changed.
func stateFileRemedy(err error, content string) string {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Sprintf("make user %d the owner of that directory and its files", os.Getuid())
	}
	return "restore the file, or delete it to assign all " + content + " anew"
}

// saveNames writes the names file if its content has changed. After a failure, saveState tries again. The caller
// holds d.mu, so that a name is on disk before it is published.
func (d *Driver) saveNames() {
	d.hasUnsavedNames = false
	entries := d.names.Entries()
	isEqual := func(a, b names.Entry) bool { return reflect.DeepEqual(a, b) }
	if d.opts.StateDir == "" || slices.EqualFunc(entries, d.savedNames, isEqual) {
		return
	}
	encoded, err := json.Marshal(entries)
	if err == nil {
		err = atomicfile.Write(filepath.Join(d.opts.StateDir, namesFileName), encoded)
	}
	if err != nil {
		d.opts.Log.Warn("cannot save which project has which name", "err", err)
		d.hasUnsavedNames = true
		return
	}
	d.savedNames = entries
}
