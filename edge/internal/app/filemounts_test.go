package app

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWarnsAboutKeyFileThatIsMountedOnItsOwn(t *testing.T) {
	t.Parallel()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	file, link := filepath.Join(dir, "api keys"), filepath.Join(dir, "link")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, mountPoint, setting string
		wantWarning               bool
	}{
		{"mounted file", dir + `/api\040keys`, file, true},
		{"link to a mounted file", dir + `/api\040keys`, link, true},
		{"mounted directory", dir, file, false},
	} {
		var output strings.Builder
		mountInfo := "612 590 254:0 /srv/keys " + c.mountPoint + " ro,relatime - ext4 /dev/vda rw\n"
		warnAboutFileMounts(slog.New(slog.NewTextHandler(&output, nil)), mountInfo, c.setting)
		if got := strings.Contains(output.String(), "mount its directory"); got != c.wantWarning {
			t.Errorf("%s: warned = %t, want %t", c.name, got, c.wantWarning)
		}
	}
}
