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

// load reads the names file, if there is one. A damaged file is an error, because names could otherwise pass to
// other projects.
func (n *naming) load() error {
	if n.stateDir == "" {
		return nil
	}
	path := filepath.Join(n.stateDir, namesFileName)
	encoded, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(encoded, &n.savedNames)
	}
	if err != nil {
		return fmt.Errorf("reading %s: %w; %s", path, err, stateFileRemedy(err, "short names"))
	}
	for _, entry := range n.savedNames {
		n.registry[entry.Service] = &entry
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

// save writes the names file if its content has changed. After a failure, Driver.saveState tries again. The caller
// holds Driver.mu, so that a name is on disk before it is published.
func (n *naming) save() {
	n.hasUnsavedNames = false
	entries := n.registry.Entries()
	isEqual := func(a, b names.Entry) bool { return reflect.DeepEqual(a, b) }
	if n.stateDir == "" || slices.EqualFunc(entries, n.savedNames, isEqual) {
		return
	}
	encoded, err := json.Marshal(entries)
	if err == nil {
		err = atomicfile.Write(filepath.Join(n.stateDir, namesFileName), encoded)
	}
	if err != nil {
		n.log.Warn("cannot save which project has which name", "err", err)
		n.hasUnsavedNames = true
		return
	}
	n.savedNames = entries
}

// flush saves the changes that no publication had to wait for, and those whose save has failed.
func (n *naming) flush() {
	if n.hasUnsavedNames {
		n.save()
	}
}

// dropImported removes the host names and ports from the names file, once the owners file has them.
func (n *naming) dropImported() {
	n.registry.DropImported()
	n.save()
}
