// Package detect finds out how the application in a folder starts, and writes that down as a local manifest.
package detect

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Application is what Look found.
type Application struct {
	Manifest []byte  // the text of a slimfaas.local.yaml that runs it; its paths begin at the folder
	Found    []Found // for people: one for each function
}

// Found says how a function starts: "my-app" by "npm start", because of "package.json".
type Found struct{ Name, Command, Because string }

// way is how the part of an application starts that answers requests.
type way struct {
	command     []string // as in a manifest: {port} is the port
	shell       string   // instead of command: a line for the shell
	because     string
	environment map[string]string
	envFile     string
}

// plan is all that a folder runs.
type plan struct {
	web       *way
	processes []line // run beside it
	release   string // a line for the shell, which runs when somebody asks for it
	envFile   string // of processes and release
}

// looks are the ways to find out how an application starts. The first one that finds something counts.
var looks = []func(folder) (*way, error){
	script, django, python, ruby, php, program, site,
	detectHugo, detectCargo, detectMaven, detectGradle, detectDotnet, detectAssetScript,
}

// Look says how the application in dir starts. argv is what stood behind `--`; nil: look for it. environ has lines
// NAME=value. The error names the ways there are.
func Look(dir string, argv, environ []string) (Application, error) {
	return LookAs("", dir, argv, environ)
}

// LookAs is Look for an application whose name is given. With an empty name the folder says it.
func LookAs(name, dir string, argv, environ []string) (Application, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return Application{}, fmt.Errorf("finding the folder: %w", err)
	}
	if info, err := os.Stat(dir); err != nil {
		return Application{}, fmt.Errorf("looking into the folder: %w", err)
	} else if !info.IsDir() {
		return Application{}, fmt.Errorf("%s is no folder", dir)
	}
	f := folder{dir: dir, environ: environ, called: name}
	if len(argv) > 0 {
		return f.application(plan{web: given(f, argv)})
	}
	p := f.procfile()
	for _, look := range looks {
		if p.web != nil {
			break
		}
		if p.web, err = look(f); err != nil {
			return Application{}, err
		}
	}
	if p.web == nil {
		return Application{}, f.notFoundError()
	}
	return f.application(p)
}

// given is the command line that a person gave. One word with blanks in it is a line for the shell, as in `up -- "npm
// start"`.
func given(f folder, argv []string) *way {
	const because = "the command line"
	if len(argv) == 1 && strings.ContainsAny(argv[0], " \t\n") && !f.has(argv[0]) {
		return &way{shell: argv[0], because: because}
	}
	return &way{command: argv, because: because}
}
