package statedir

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestRootFollowsXDGStateHomeOrPlatformDefault(t *testing.T) {
	t.Parallel()
	defaultRoot := "/home/ann/.local/state/slimfaas"
	if runtime.GOOS == "darwin" {
		defaultRoot = "/home/ann/Library/Application Support/slimfaas"
	}
	for _, c := range []struct {
		environ []string
		want    string
	}{
		{[]string{"HOME=/home/ann"}, defaultRoot},
		{[]string{"HOME=/home/ann", "XDG_STATE_HOME=/data"}, "/data/slimfaas"},
		{[]string{"HOME=/home/ann", "XDG_STATE_HOME=relative"}, defaultRoot},
		{nil, ""},
	} {
		if got, err := Root(c.environ); got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("Root(%q) = %q, %v, want %q, and an error only if that is empty", c.environ, got, err, c.want)
		}
	}
}

// A project that runs its own stack gets the same state directory by whichever symbolic link it is reached.
func TestDedicatedStackDirIsKeyedByResolvedPath(t *testing.T) {
	t.Parallel()
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	if got, want := DedicatedStackDir("/s", link), DedicatedStackDir("/s", dir); got != want {
		t.Errorf("DedicatedStackDir() of a symbolic link = %q, want that of its target, %q", got, want)
	}
	if got := DedicatedStackDir("/s", "/a/x"); got == DedicatedStackDir("/s", "/b/x") {
		t.Errorf("DedicatedStackDir() = %q for both /a/x and /b/x, want different directories", got)
	}
}
