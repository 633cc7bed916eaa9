package laptop

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
)

// serviceManifest has two functions that serve the service's home directory, one of which needs an env file, and a
// process that reports its privileges.
const serviceManifest = `name: slimfaas
cluster: {nodes: 1}
functions:
  shop: {command: [slimfaas, files, /var/lib/slimfaas/site]}
  billing: {command: [slimfaas, files, /var/lib/slimfaas/site], environmentFile: /etc/slimfaas/shop.env}
processes:
  probe:
    command: |
      cd; mkdir -p site; [ -e site/note ] || { echo kept >site/note; pwd -P >site/home; }
      cp /bin/true tool; ./tool && runs=yes
      for file in /srv/granted/file /srv/other/file /home/open/file "$(cat site/home)/file"; do
        ! (echo >>$file) 2>/dev/null || writes="$writes $(basename $(dirname $file))"
      done
      id -un >site/user
      echo "$(grep NoNewPrivs /proc/self/status | xargs) runs:$runs writes:$writes." >site/probe
      echo probed; exec sleep 100000
`

// systemdMachine is a container with systemd, and with its own network. Its root is a writable overlay of this
// machine's, or of the directory in SYSTEMD_ROOT.
type systemdMachine struct {
	t       *testing.T
	root    string
	initPID string
}

func bootSystemd(t *testing.T) *systemdMachine {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("systemd-nspawn requires root")
	}
	requirePrograms(t, "systemd-nspawn", "nsenter", "dpkg-deb", "sudo", "curl")
	dir := t.TempDir()
	m := &systemdMachine{t: t, root: filepath.Join(dir, "root")}
	runShell(t, `mount -t tmpfs tmpfs "$1" && cd "$1" && mkdir root upper work &&
		mount -t overlay -o "lowerdir=$2,upperdir=upper,workdir=work" overlay root &&
		rm -rf root/etc/systemd/system/*.wants root/usr/sbin/policy-rc.d`, dir, cmp.Or(os.Getenv("SYSTEMD_ROOT"), "/"))
	t.Cleanup(func() { runShell(t, `umount "$1/root" "$1"`, dir) })
	container := exec.CommandContext(t.Context(), "systemd-nspawn", "--directory", m.root, "--boot", "--private-network",
		"--register=no", "--keep-unit", "--link-journal=no", "--console=pipe", "--machine", "slimfaas-test")
	container.Cancel = func() error { return container.Process.Signal(syscall.SIGTERM) }
	container.WaitDelay = waitTimeout
	var console bytes.Buffer
	container.Stdout, container.Stderr = &console, &console
	if err := container.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := m.try("journalctl -u slimfaas -n 40")
			t.Log(journal)
		}
		if _ = container.Wait(); t.Failed() {
			t.Log(console.String())
		}
	})
	if !waitUntil(waitTimeout, func() bool {
		pid, _ := exec.CommandContext(t.Context(), "pgrep", "-xP", strconv.Itoa(container.Process.Pid), "systemd").Output()
		m.initPID = strings.TrimSpace(string(pid))
		_, err := m.try("systemctl is-active multi-user.target")
		return err == nil
	}) {
		t.Fatal("systemd has not booted")
	}
	return m
}

// try runs a script as root, in root's home directory.
func (m *systemdMachine) try(script string) (output string, err error) {
	command := exec.CommandContext(context.WithoutCancel(m.t.Context()), "nsenter", "--all", "--target="+m.initPID,
		"sh", "-ec", "cd /root\n"+script)
	command.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}
	text, err := command.CombinedOutput()
	return strings.Join(strings.Fields(string(text)), " "), err
}

func (m *systemdMachine) run(script string) string {
	m.t.Helper()
	output, err := m.try(script)
	if err != nil {
		m.t.Fatalf("%s failed: %v\n%s", script, err, output)
	}
	return output
}

// await repeats a script until it prints want, whatever its exit status.
func (m *systemdMachine) await(script, want string) {
	m.t.Helper()
	var output string
	if !waitUntil(waitTimeout, func() bool {
		output, _ = m.try(script)
		return strings.Contains(output, want)
	}) {
		m.t.Fatalf("%s printed %q, want %q", script, output, want)
	}
}

func (m *systemdMachine) install(deb string) {
	m.t.Helper()
	runShell(m.t, `cp "$1" "$2/root/slimfaas.deb"`, deb, m.root)
	m.run("rm -f /var/lib/slimfaas/site/probe; dpkg --force-confold --install slimfaas.deb")
}

// olderPackage returns the package in OLDER_DEB, or else the current one with the service of 28d79283.
func olderPackage(t *testing.T, current string) string {
	t.Helper()
	if deb := os.Getenv("OLDER_DEB"); deb != "" {
		return deb
	}
	dir := filepath.Join(t.TempDir(), "older")
	runShell(t, `dpkg-deb --raw-extract "$1" "$2" && cd testdata/package-28d79283 &&
		cp slimfaas.service "$2/usr/lib/systemd/system" && cp after-install.sh "$2/DEBIAN/postinst" &&
		dpkg-deb -Znone --build "$2"`, current, dir)
	return dir + ".deb"
}

func TestServiceSurvivesUpgradeRestoreAndRollback(t *testing.T) {
	current := releaseFile(t, "slimfaas_linux_"+runtime.GOARCH+".deb")
	older := olderPackage(t, current)
	for name, c := range map[string]struct{ dropIn, user, group, wantPrivileges, wantMode string }{
		"default": {
			dropIn:         "ReadWritePaths=/srv/granted\nEnvironment=USER=admin PATH=/srv/granted:/usr/bin:/bin",
			user:           "slimfaas",
			group:          "slimfaas",
			wantPrivileges: "NoNewPrivs: 1 runs:yes writes: granted slimfaas.",
			wantMode:       "700",
		},
		"own user": {
			dropIn:         "DynamicUser=no\nUser=alice\nGroup=users\nStateDirectoryMode=0750",
			user:           "alice",
			group:          "users",
			wantPrivileges: "NoNewPrivs: 0 runs:yes writes: granted other open slimfaas.",
			wantMode:       "750",
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := bootSystemd(t)
			documented := func(page, heading string, index int) string {
				script := docpage.Blocks(t, "../../"+page, heading, "sh")[index]
				return strings.NewReplacer("-u slimfaas slimfaas", "-u "+c.user+" slimfaas", "-o slimfaas", "-o "+c.user,
					"-u slimfaas QUEUE", "-u "+c.user+" QUEUE", "root:slimfaas", "root:"+c.group).Replace(script)
			}
			installStep := func(index int) string {
				return documented("docs/getting-started/install.md", "## Run SlimFaas as a systemd service", index)
			}
			backupStep := func(index int) string {
				return documented("docs/operations/queue.md", "### With the systemd service", index)
			}
			const curl = "curl -sS http://127.0.0.1:30021"
			var callID string
			expectQueue := func() { t.Helper(); m.await(curl+"/async-calls/"+callID, `"Function":"shop"`) }
			expectEverything := func() {
				t.Helper()
				expectQueue()
				m.await(curl+"/function/shop/note", "kept")
				m.await(curl+"/function/shop/probe", c.wantPrivileges)
			}

			m.install(older)
			writeFile(t, m.root, "etc/slimfaas/slimfaas.local.yaml", serviceManifest)
			m.run(`chmod 644 /etc/slimfaas/slimfaas.local.yaml; (umask 077; echo A=1 >/etc/slimfaas/shop.env)
				useradd alice; mkdir -p -m 777 /srv/granted /srv/other /home/open /etc/systemd/system/slimfaas.service.d
				printf '[Service]\n%s\n' '` + c.dropIn + `' >/etc/systemd/system/slimfaas.service.d/override.conf
				ln -s /bin/false /srv/granted/chmod # root must not run what the functions can put in their PATH
				systemctl daemon-reload; systemctl enable --now slimfaas`)
			m.await(curl+"/function/shop/note", "kept")
			callID = m.run(curl + `/async-function/shop/note -o /dev/null -H 'SlimFaas-Delay: 1h' -X POST \
				-w '%header{SlimFaas-Element-Id}'`)
			expectEverything()
			const showSandbox = "systemctl show slimfaas | grep -E '^(Protect|Private|Restrict|NoNew|RemoveIPC)'"
			sandbox := m.run(showSandbox)

			m.install(current)
			expectEverything()
			m.await(curl+"/function/shop/user", c.user)
			m.run("test ! -L /var/lib/slimfaas; grep ^slimfaas: /etc/passwd")
			const showState = "stat -c '%U:%G %a' /var/lib/slimfaas"
			wantState := c.user + ":" + c.group + " " + c.wantMode
			m.await(showState, wantState)
			for _, command := range []string{"queue backup file", "logs edge", "logs probe", "restart probe"} {
				m.await("slimfaas "+command, "`sudo -u "+c.user+"`")
			}
			if got := m.run(showSandbox); got != sandbox {
				t.Errorf("sandbox after the upgrade = %s, want %s", got, sandbox)
			}
			m.await(installStep(3), "starting")
			m.await("sudo -u "+c.user+" slimfaas logs probe", "probed")
			for _, command := range []string{"explain billing", "doctor"} {
				m.await("slimfaas "+command, "let the user "+c.user+" read it")
			}
			m.run(installStep(2) + "\n" + installStep(1))
			m.await(`out=$(slimfaas explain billing); echo "$out" | grep environmentFile || echo readable`, "readable")
			m.await(curl+"/function/billing/note", "kept")
			expectEverything()

			m.run(backupStep(0) + "\n" + backupStep(2))
			// Without reset-failed, this test would exceed systemd's limit of five starts in ten seconds.
			const destroy = "systemctl stop slimfaas; systemctl reset-failed; rm -r /var/lib/slimfaas\n"
			m.run(destroy + backupStep(1))
			expectQueue()
			m.run(destroy + backupStep(3))
			expectEverything()
			m.run("systemctl stop slimfaas; systemctl reset-failed; chown -R 0:0 /var/lib/slimfaas; systemctl start slimfaas")
			m.await(showState, wantState)
			expectEverything()

			for _, deb := range []string{older, current} {
				m.install(deb)
				expectEverything()
			}
		})
	}
}

func TestServiceStartsOnANewMachine(t *testing.T) {
	current := releaseFile(t, "slimfaas_linux_"+runtime.GOARCH+".deb")
	m := bootSystemd(t)
	m.install(current)
	m.await("systemctl is-active slimfaas", "inactive")
	m.await("slimfaas ls", "`systemctl status slimfaas`")
	m.run("systemctl enable --now slimfaas")
	m.await("sudo -u slimfaas slimfaas queue status", "queue-0")
	m.await("stat -c '%U %a %F' /var/lib/slimfaas", "slimfaas 700 directory")
}
