package main

import (
	"os"
	"strings"
	"testing"
)

// TestServiceSettings checks that the packaged systemd unit overrides those defaults of systemd that would
// harm the user's functions, which run as child processes of the service. It also checks that the unit and
// the packaged manifest name the same state directory.
func TestServiceSettings(t *testing.T) {
	unit, err := os.ReadFile("package/slimfaas.service")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(unit), "\n[Service]\n")
	section, _, _ = strings.Cut(section, "\n[")
	settings := map[string]string{}
	for line := range strings.Lines(section) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		settings[name] = value
	}
	if settings["OOMPolicy"] != "continue" {
		t.Errorf("OOMPolicy is %q: one function that runs out of memory would stop all others", settings["OOMPolicy"])
	}
	stateDir := "/var/lib/" + settings["StateDirectory"]
	if settings["Environment"] != "HOME="+stateDir {
		t.Errorf("Environment is %q, but only %s can be a writable home", settings["Environment"], stateDir)
	}
	if got, want := settings["ExecPaths"], "-"+stateDir; got != want {
		t.Errorf("ExecPaths = %q, want %q, because systemd 257 mounts the home directory noexec", got, want)
	}
	manifest, err := os.ReadFile("package/slimfaas.local.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if flag := "--state " + stateDir; !strings.Contains(settings["ExecStart"], flag) ||
		!strings.Contains(string(manifest), flag) {
		t.Errorf("the unit and the comments of the manifest must both name %s", flag)
	}
}
