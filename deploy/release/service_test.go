package main

import (
	"os"
	"slices"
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
	stateDir := strings.TrimPrefix(settings["ReadWritePaths"], "-")
	if !slices.Contains(strings.Fields(settings["Environment"]), "HOME="+stateDir) {
		t.Errorf("Environment is %q, but only %s can be a writable home", settings["Environment"], stateDir)
	}
	if got, want := settings["ExecPaths"], "-"+stateDir; got != want {
		t.Errorf("ExecPaths = %q, want %q, because the home directory may be mounted noexec", got, want)
	}
	if got := settings["StateDirectory"]; got != "" {
		t.Errorf("StateDirectory = %q, want none, because systemd would make it a symbolic link", got)
	}
	if got := settings["DynamicUser"]; got != "yes" {
		t.Errorf("DynamicUser = %q, want yes, which provides the sandbox", got)
	}
	for _, name := range []string{"ProtectSystem", "ProtectHome", "PrivateTmp", "NoNewPrivileges"} {
		if got := settings[name]; got != "" {
			t.Errorf("%s = %q, want none, because DynamicUser=no in a drop-in would not lift it", name, got)
		}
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
