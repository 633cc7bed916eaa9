package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/slimfaas/slimfaas/shared/atomicfile"
)

// Kinds of what has a name here.
const (
	functionKind = "function"
	jobKind      = "job"
	processKind  = "process"
)

// longest names that each kind may have.
var longest = map[string]int{functionKind: 63, jobKind: 30, processKind: 63}

// owner says whose a name is. Calls wait under names, so each folder keeps its own, whatever else runs meanwhile.
type owner struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"`   // as it is here
	Folder string `json:"folder"` // where it comes from
	As     string `json:"as"`     // as it is written there
}

// register remembers the owners of names in a file.
type register struct {
	path   string
	owners []owner
}

func readRegister(path string) (*register, error) {
	r := &register{path: path}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &r.owners)
	}
	if err != nil {
		return nil, fmt.Errorf("reading which folder has which names: %w; remove %s if the names do not matter to you", err, path)
	}
	return r, nil
}

// name is what something of a folder is called here: as it is written, or with a number where another folder was first.
func (r *register) name(kind, folder, as string) string {
	taken := map[string]bool{}
	for _, o := range r.owners {
		switch {
		case o.Kind != kind:
		case o.Folder == folder && o.As == as:
			return o.Name
		default:
			taken[o.Name] = true
		}
	}
	name := as
	for n := 2; taken[name]; n++ {
		end := fmt.Sprintf("-%d", n)
		name = strings.TrimRight(as[:min(len(as), longest[kind]-len(end))], "-") + end
	}
	r.owners = append(r.owners, owner{Kind: kind, Name: name, Folder: folder, As: as})
	return name
}

// tidy forgets the names of folders that are no longer there, unless held says that they are in use.
func (r *register) tidy(held func(o owner) bool) {
	var kept []owner
	for _, o := range r.owners {
		if _, err := os.Stat(o.Folder); !errors.Is(err, fs.ErrNotExist) || held(o) {
			kept = append(kept, o)
		}
	}
	r.owners = kept
}

func (r *register) write() error {
	text, err := json.MarshalIndent(r.owners, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the names of folders: %w", err)
	}
	return atomicfile.Write(r.path, text)
}

// functionNamed matches the function that has this name in the stack.
func functionNamed(name string) func(owner) bool {
	return func(o owner) bool { return o.Kind == functionKind && o.Name == name }
}

// functionWrittenAs matches the function that has this name in its folder.
func functionWrittenAs(folder, name string) func(owner) bool {
	return func(o owner) bool { return o.Kind == functionKind && o.Folder == folder && o.As == name }
}
