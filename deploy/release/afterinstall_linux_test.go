package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestUpgradeLeavesServiceRunningIfItsStateIsAMountPoint(t *testing.T) {
	if err := exec.Command("unshare", "--map-root-user", "--mount", "true").Run(); err != nil {
		t.Skipf("it needs a mount namespace: %v", err)
	}
	stubs := t.TempDir()
	for _, name := range []string{"systemctl", "systemd-sysusers"} {
		if err := os.WriteFile(filepath.Join(stubs, name), []byte("#!/bin/sh\necho called "+name+" \"$@\"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	const script = `set -e
		for dir in /var/lib /run /etc; do mount -n -t tmpfs tmpfs $dir; done
		mkdir -p /var/lib/private/slimfaas /run/systemd/system
		mount -n -t tmpfs tmpfs /var/lib/private/slimfaas
		ln -s private/slimfaas /var/lib/slimfaas
		PATH=$0:$PATH exec sh package/after-install.sh`
	out, err := exec.Command("unshare", "--map-root-user", "--mount", "sh", "-c", script, stubs).CombinedOutput()
	if err == nil || strings.Contains(string(out), "called") ||
		!strings.Contains(string(out), "mount the volume at /var/lib/slimfaas") {
		t.Errorf("after-install.sh = %v with the output %q, want a failure that only says where to mount", err, out)
	}
}
