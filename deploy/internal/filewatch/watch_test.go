package filewatch

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// patience is for what takes a moment on a machine that is busy.
const patience = 10 * time.Second

// project is a folder that is watched.
type project struct {
	t    *testing.T
	dir  string
	told chan string // the first path of each change

	files  []string // as in Options
	output string   // the file in Options.Output
}

func newProject(t *testing.T, files map[string]string) *project {
	t.Helper()
	p := &project{t: t, dir: t.TempDir(), told: make(chan string, 100)}
	for name, content := range files {
		p.write(name, content)
	}
	return p
}

// watch begins, until the test ends.
func (p *project) watch(group func() []int) {
	p.t.Helper()
	ctx, stop := context.WithCancel(p.t.Context())
	ended := make(chan error, 1)
	o := Options{Dir: p.dir, Files: p.files, Processes: group, Output: func() []string { return []string{p.output} }}
	go func() { ended <- Watch(ctx, o, func(paths []string) { p.told <- paths[0] }) }()
	p.t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			p.t.Errorf("watching ended with %v", err)
		}
	})
	for { // it watches as soon as it tells of something
		p.write("begin.py", time.Now().String())
		select {
		case <-p.told:
			p.calm()
			return
		case <-time.After(2 * quiet):
		}
	}
}

func (p *project) write(name, content string) {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		p.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		p.t.Fatal(err)
	}
}

func (p *project) shell(line string) {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "sh", "-ec", line)
	cmd.Dir = p.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("%s: %v\n%s", line, err, out)
	}
}

// calm waits until nothing more is told, and gives what was.
func (p *project) calm() (all []string) {
	for {
		select {
		case path := <-p.told:
			all = append(all, path)
		case <-time.After(3 * quiet):
			return all
		}
	}
}

// hear waits for the next change that is told, and gives all that come with it.
func (p *project) hear() []string {
	select {
	case first := <-p.told:
		return append([]string{first}, p.calm()...)
	case <-time.After(patience):
		return nil
	}
}

// after does something, and wants to be told of exactly one change, or of none (an empty path).
func (p *project) after(what string, do func(), path string) {
	p.t.Helper()
	do()
	wait := p.hear
	if path == "" {
		wait = p.calm
	}
	if got := wait(); strings.Join(got, " ") != path {
		p.t.Errorf("%s: told of %q, expected %q", what, got, path)
	}
}

func nobody() []int { return nil }

// TestPeopleChangeFiles in the ways of their editors and tools, each of which is one change.
func TestPeopleChangeFiles(t *testing.T) {
	t.Parallel()
	p := newProject(t, map[string]string{
		"app.py":                  "1",
		"lib/a.py":                "1",
		"old.py":                  "1",
		".git/HEAD":               "ref",
		".gitignore":              "/build/\n*.gen.py\n",
		"lib/.gitignore":          "!b.gen.py\nlocal.py\n",
		"node_modules/x/index.js": "1",
		"build/a.py":              "1",
		"env3/pyvenv.cfg":         "",
		"env3/lib/a.py":           "",
	})
	p.watch(nobody)
	for _, c := range []struct{ what, line, path string }{
		{"in place", "echo 2 >app.py", "app.py"},
		{"by a new file that takes the place", "echo 3 >.app.py.tmp; mv .app.py.tmp app.py", "app.py"},
		{"as sed does", "sed -i s/3/4/ app.py", "app.py"},
		{"as vim does", "touch 4913; rm 4913; mv app.py app.py~; echo 5 >app.py; rm app.py~", "app.py"},
		{
			"as JetBrains' editors do", "echo 6 >app.py___jb_tmp___; mv app.py app.py___jb_old___; " +
				"mv app.py___jb_tmp___ app.py; rm app.py___jb_old___", "app.py",
		},
		{"a new file", "echo 1 >lib/new.py", "lib/new.py"},
		{"one that goes", "rm old.py", "old.py"},
		{"one that moves", "mv lib/new.py lib/moved.py", "lib/moved.py"},
		{"a new folder with files", "mkdir -p one/two; echo 1 >one/two/three.py", "one/two/three.py"},
		{"in that folder", "echo 2 >one/two/three.py", "one/two/three.py"},
		{"several files", "echo 1 >b.py; echo 1 >a.py; echo 1 >c.py", "a.py"},
		{"rules of a folder below count more", "echo 1 >lib/b.gen.py", "lib/b.gen.py"},
		{"nothing but the time of reading", "cat app.py; chmod 600 app.py", ""},
		{
			"what .gitignore names", "echo 1 >build/a.py; echo 1 >lib/a.gen.py; echo 1 >lib/local.py; " +
				"mkdir build/x; echo 1 >build/x/y.py", "",
		},
		{
			"libraries", "echo 1 >node_modules/x/index.js; mkdir node_modules/y; echo 1 >env3/lib/a.py; " +
				"mkdir __pycache__; echo 1 >__pycache__/app.pyc", "",
		},
		{"git", "echo x >.git/index.lock; mv .git/index.lock .git/index", ""},
		{
			"files of editors alone", "echo 1 >.app.py.swp; echo 1 >'#app.py#'; ln -s x .#app.py; " +
				"rm .app.py.swp '#app.py#' .#app.py", "",
		},
		{"one that comes and goes", "echo 1 >upload.part1; rm upload.part1", ""},
		{"new rules", "echo 'quiet.py' >>.gitignore", ".gitignore"},
		{"by the new rules", "echo 1 >quiet.py", ""},
		{"still", "echo 7 >app.py", "app.py"},
	} {
		p.after(c.what, func() { p.shell(c.line) }, c.path)
	}
}

func TestEnvFilesAreAlwaysWatched(t *testing.T) {
	t.Parallel()
	p := newProject(t, map[string]string{
		"app/.gitignore": ".env*\n/config/\n", "app/.env": "A=1", "app/config/dev.env": "A=1", "secrets/real.env": "A=1",
	})
	p.dir = filepath.Join(p.dir, "app")
	p.shell("ln -s ../secrets/real.env linked.env")
	for _, name := range []string{"config/dev.env", "../later.env", "linked.env"} {
		p.files = append(p.files, filepath.Join(p.dir, name))
	}
	p.watch(nobody)
	for _, c := range []struct{ what, line, path string }{
		{"an ignored .env", "echo A=2 >.env", ".env"},
		{"a new .env.local", "echo A=2 >.env.local", ".env.local"},
		{"in an ignored folder", "sed -i s/1/2/ config/dev.env", "config/dev.env"},
		{"created outside the folder", "echo A=2 >../later.env", "../later.env"},
		{"behind a link", "echo A=2 >linked.env", "../secrets/real.env"},
		{"their neighbours", "echo 1 >../other.js; echo 1 >config/other.js; mkdir ../new; echo 1 >../new/a.js", ""},
	} {
		p.after(c.what, func() { p.shell(c.line) }, c.path)
	}
}

// TestAFolderOfARepository has the rules of those around it.
func TestAFolderOfARepository(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	for name, content := range map[string]string{
		".git/HEAD": "", ".gitignore": "*.out.js\n/web/api/dist/\n",
		"web/.gitignore": "secret.js\n", "web/api/.gitignore": "x.js\n",
	} {
		(&project{t: t, dir: top}).write(name, content)
	}
	r := newRules(filepath.Join(top, "web", "api"))
	r.read(".")
	var left []string
	for _, name := range []string{"a.js", "a.out.js", "secret.js", "x.js", "lib/x.js", "lib/a.js"} {
		if !r.leaveOut(name, false) {
			left = append(left, name)
		}
	}
	if !slices.Equal(left, []string{"a.js", "lib/a.js"}) || !r.leaveOut("dist", true) || r.leaveOut("lib", true) {
		t.Errorf("these are left: %q", left)
	}
}

// TestALargeFolder has 100,000 files, and is watched soon.
func TestALargeFolder(t *testing.T) {
	t.Parallel()
	size := 10_000
	if os.Getenv("SLIMFAAS_FULL") != "" {
		size = 100_000
	}
	files := map[string]string{}
	for i := range size {
		files[fmt.Sprintf("data/%d/%d.json", i/100, i)] = ""
	}
	p := newProject(t, files)
	p.watch(nobody)
	began := time.Now()
	p.after("one of many files", func() { p.write("data/7/700.json", "1") }, "data/7/700.json")
	t.Logf("told within %v", time.Since(began))
	p.after("many at once", func() {
		for i := range 2000 {
			p.write(fmt.Sprintf("data/%d/%d.json", i/100, i), "2")
		}
	}, "data/0/0.json")
}

func TestAFolderThatGoes(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "gone")
	if err := Watch(t.Context(), Options{Dir: dir, Processes: nobody}, nil); err == nil {
		t.Error("a folder that is not there was watched")
	}
}
