package laptop

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// releaseFile returns the path of a file built by `make release`. It skips the test unless SLIMFAAS_DIST is
// set, which `make e2e-install` does.
func releaseFile(t *testing.T, name string) string {
	t.Helper()
	dir := os.Getenv("SLIMFAAS_DIST")
	if dir == "" {
		t.Skip("`make e2e-install` makes a release first")
	}
	return filepath.Join(dir, name)
}

// runShell runs script with sh, passing args as $1, $2 and so on, and returns its output.
func runShell(t *testing.T, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(context.WithoutCancel(t.Context()), "sh",
		append([]string{"-euc", script, "sh"}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("script %s with the arguments %q failed: %v\n%s", script, args, err, out)
	}
	return string(out)
}

// emptyMachine returns a chroot that has only /proc, /dev/null, /tmp and a home directory, and no programs.
func emptyMachine(t *testing.T) Machine {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("chroot requires root")
	}
	//nolint:usetesting // t.TempDir is long, and a unix socket's path has at most 107 bytes
	root, err := os.MkdirTemp("", "root-")
	if err != nil {
		t.Fatal(err)
	}
	runShell(t, `cd "$1" && mkdir -p proc dev tmp home/me && touch dev/null &&
		mount --bind /proc proc && mount --bind /dev/null dev/null`, root)
	t.Cleanup(func() { // never delete through a mount, which belongs to the host
		runShell(t, `cd "$1" && umount proc dev/null && rm -r --one-file-system "$1"`, root)
	})
	return Machine{
		Root: root,
		Command: func(ctx context.Context, dir string, argv ...string) *exec.Cmd {
			cmd := exec.CommandContext(ctx, "/usr/bin/"+argv[0], argv[1:]...) // resolved inside the chroot
			cmd.Dir = dir
			cmd.Env = []string{"HOME=/home/me", "PATH=/usr/bin"}
			cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root}
			return cmd
		},
	}
}

// packageFormats holds the shell commands that install and remove each release format. $1 is the package file
// and $2 the root directory.
var packageFormats = map[string]struct{ suffix, tool, install, remove string }{
	"archive": {suffix: ".tar.gz", tool: "tar", install: `mkdir -p "$2/usr/bin" && cd "$2/usr/bin" && tar xzf "$1"`},
	"deb": {
		suffix: ".deb", tool: "dpkg",
		// The empty root has no shell for the post-install script, so dpkg runs the script outside the chroot
		// and passes it the root.
		install: `mkdir -p "$2/var/lib/dpkg/info" "$2/var/lib/dpkg/updates" && touch "$2/var/lib/dpkg/status" &&
			dpkg --root="$2" --force-script-chrootless --force-architecture --log=/dev/null --install "$1"`,
		remove: `dpkg --root="$2" --force-script-chrootless --log=/dev/null --purge slimfaas`,
	},
	"rpm": {
		suffix: ".rpm", tool: "rpm",
		install: `rpm --root "$2" --dbpath /var/lib/rpm --nodeps --noscripts --ignorearch --install "$1"`,
		remove:  `rpm --root "$2" --dbpath /var/lib/rpm --noscripts --erase slimfaas`,
	},
}

// TestPackagesOnAnEmptyMachine checks that a SlimFaas package alone is enough to run an application, and that
// removing the package leaves nothing behind.
func TestPackagesOnAnEmptyMachine(t *testing.T) {
	for formatName, format := range packageFormats {
		t.Run(formatName, func(t *testing.T) {
			file := releaseFile(t, "slimfaas_linux_"+runtime.GOARCH+format.suffix)
			if _, err := exec.LookPath(format.tool); err != nil {
				t.Skipf("there is no program %s", format.tool)
			}
			m := emptyMachine(t)
			runShell(t, format.install, file, m.Root)
			site := filepath.Join(m.Root, "home/me/my-site")
			if err := os.MkdirAll(site, 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(site, "index.html"), []byte("<h1>Hello"), 0o600); err != nil {
				t.Fatal(err)
			}
			RunSmokeTest(t, m, "/home/me/my-site", "<h1>Hello")
			if format.remove == "" {
				return
			}
			for _, name := range []string{
				"usr/lib/systemd/system/slimfaas.service", "etc/slimfaas/slimfaas.local.yaml", "usr/share/man/man1/slimfaas.1.gz",
			} {
				if _, err := os.Stat(filepath.Join(m.Root, name)); err != nil {
					t.Error(err)
				}
			}
			runShell(t, format.remove, file, m.Root)
			remainingFiles := listFiles(t, filepath.Join(m.Root, "usr"))
			if i := slices.IndexFunc(remainingFiles, func(name string) bool {
				return strings.Contains(name, "slimfaas")
			}); i >= 0 {
				t.Errorf("removing the package left %s behind", remainingFiles[i])
			}
		})
	}
}

// TestPackagedSystemdServiceIsValid checks that the packaged systemd unit and manifest are valid.
func TestPackagedSystemdServiceIsValid(t *testing.T) {
	file := releaseFile(t, "slimfaas_linux_"+runtime.GOARCH+".deb")
	for _, program := range []string{"dpkg", "systemd-analyze"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("there is no program %s", program)
		}
	}
	root := t.TempDir()
	runShell(t, `dpkg -x "$1" "$2"`, file, root)
	// systemd-analyze checks that the executables exist, so point the unit at the extracted ones.
	if output := runShell(t,
		`cd "$1" && sed -E "s#=(\+?)/usr/#=\1$1/usr/#" usr/lib/systemd/system/slimfaas.service >slimfaas.service &&
		systemd-analyze verify --man=no ./slimfaas.service 2>&1 | grep slimfaas || true`, root); output != "" {
		t.Errorf("systemd-analyze verify printed %q, want nothing about slimfaas", output)
	}
	runShell(t, `cd "$1" && usr/bin/slimfaas local validate --file etc/slimfaas/slimfaas.local.yaml`, root)
}

// TestReleaseIsReproducible checks that the same commit yields identical release files when it is built in
// another directory and with another time zone, locale and umask.
func TestReleaseIsReproducible(t *testing.T) {
	releaseDir := releaseFile(t, "")
	if uncommittedChanges := runShell(t, `git -C ../.. status --porcelain`); uncommittedChanges != "" {
		t.Skipf("the clone has changes that belong to no commit:\n%s", uncommittedChanges)
	}
	version := strings.TrimSpace(runShell(t, `sed -n 's/^# SlimFaas \(v[^ ]*\) .*/\1/p' "$1/docker-compose.yaml"`,
		releaseDir))
	clone := filepath.Join(t.TempDir(), "another/clone")
	runShell(t, `git clone --quiet ../.. "$1"`, clone)
	runShell(t, `umask 077; cd "$1" && TZ=Asia/Tokyo LANG=C GOFLAGS=-v make release VERSION="$2"`, clone, version)
	diffOutput, err := exec.CommandContext(t.Context(), "diff", "-rq", releaseDir,
		filepath.Join(clone, "dist")).CombinedOutput()
	if err != nil || len(bytes.TrimSpace(diffOutput)) > 0 {
		t.Errorf("diff of the release and its rebuild = %v, want no difference:\n%s", err, diffOutput)
	}
}
