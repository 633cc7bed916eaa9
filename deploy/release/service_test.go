package main

import (
	"os"
	"strings"
	"testing"
)

// TestServiceSettings checks the settings of the systemd unit whose defaults would harm functions.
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
	state := "/var/lib/" + settings["StateDirectory"]
	if settings["Environment"] != "HOME="+state {
		t.Errorf("Environment is %q, but only %s can be a writable home", settings["Environment"], state)
	}
	manifest, err := os.ReadFile("package/slimfaas.local.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if flag := "--state " + state; !strings.Contains(settings["ExecStart"], flag) ||
		!strings.Contains(string(manifest), flag) {
		t.Errorf("the unit and the comments of the manifest must both name %s", flag)
	}
}
