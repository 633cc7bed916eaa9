package statedir

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestWhereTheStateIs(t *testing.T) {
	t.Parallel()
	usual := "/home/ann/.local/state/slimfaas"
	if runtime.GOOS == "darwin" {
		usual = "/home/ann/Library/Application Support/slimfaas"
	}
	for _, c := range []struct {
		environ []string
		want    string
	}{
		{[]string{"HOME=/home/ann"}, usual},
		{[]string{"HOME=/home/ann", "XDG_STATE_HOME=/data"}, "/data/slimfaas"},
		{[]string{"HOME=/home/ann", "XDG_STATE_HOME=relative"}, usual},
		{nil, ""},
	} {
		if got, err := Dir(c.environ); got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%v: %q, %v", c.environ, got, err)
		}
	}
}

// TestALinkLeadsToTheSameStack, and another folder of the same name does not.
func TestALinkLeadsToTheSameStack(t *testing.T) {
	t.Parallel()
	folder, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(folder, link); err != nil {
		t.Fatal(err)
	}
	if Own("/s", folder) != Own("/s", link) || Own("/s", "/a/x") == Own("/s", "/b/x") {
		t.Errorf("%s %s", Own("/s", folder), Own("/s", link))
	}
}
