package main

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// dotnetEnviron is the environment of the slimfaas service in the Compose file of SlimFaas for .NET.
var dotnetEnviron = []string{
	"DOCKER_HOST=unix:///run/user/1000/docker.sock", "ASPNETCORE_URLS=http://0.0.0.0:30021", "HOSTNAME=slimfaas-1",
	"SlimFaas__BaseSlimDataUrl=http://localhost:3262/", "SlimFaas__Orchestrator=Docker", "SlimData__Directory=/database",
	"SlimFaas__RateLimiting__Enabled=true", "SlimFaas__RateLimiting__ExcludedPaths__0=/health", "PATH=/bin",
}

func TestDotNetEnvironmentIsAccepted(t *testing.T) {
	cfg, warnings, err := loadConfig(dotnetEnviron)
	if err != nil {
		t.Fatal(err)
	}
	if port, err := cfg.publicPort(); port != 30021 || err != nil {
		t.Errorf("publicPort() = %d, %v, want 30021", port, err)
	}
	if len(warnings) != 1 || !strings.Contains(warnings[0], "SlimFaas__BaseSlimDataUrl") {
		t.Errorf("want one warning about the unused setting, got %q", warnings)
	}
	got := cfg.childEnviron(dotnetEnviron, "unix:///var/run/docker.sock", 30021)
	for _, line := range []string{
		"SLIMFAAS_DATA_DIR=/database", "EDGE_PUBLIC_ADDRESS=:30021", "DOCKER_HOST=unix:///var/run/docker.sock",
		"SlimFaas__RateLimiting__Enabled=true",
	} {
		if !slices.Contains(got, line) {
			t.Errorf("%s is missing among %q", line, got)
		}
	}
	again, _, err := loadConfig(got) // as the supervisor does with the environment it inherits
	if port, _ := again.publicPort(); err != nil || port != 30021 || again.DataDir != "/database" {
		t.Errorf("read again: %+v, %v", again, err)
	}
}

func TestPublicPortPrefersPublicAddressToASPNetCoreURLs(t *testing.T) {
	for _, test := range []struct {
		public, urls string
		want         int // the port, or 0 if an error is expected
	}{
		{"", "", 5000},
		{"", "http://+:8080", 8080},
		{"", "https://*:443;http://*:81", 81},
		{"", "http://localhost", 80},
		{":7000", "http://+:8080", 7000},
		{"0.0.0.0:7000", "", 7000},
		{"7000", "", 0},
	} {
		port, err := (&config{PublicAddress: test.public, ASPNetCoreURLs: test.urls}).publicPort()
		if port != test.want || (err != nil) != (test.want == 0) {
			t.Errorf("%q, %q: %d, %v; want %d", test.public, test.urls, port, err, test.want)
		}
	}
}

func TestAnotherOrchestratorIsRefused(t *testing.T) {
	if _, _, err := loadConfig([]string{"SlimFaas__Orchestrator=Kubernetes"}); err == nil ||
		!strings.Contains(err.Error(), "docs/operations/kubernetes.md") {
		t.Errorf("loadConfig() for Kubernetes: error = %v, want it to refer to docs/operations/kubernetes.md", err)
	}
}

func TestDockerHostUsesMountedSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "docker.sock")
	listener, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	// Each key is a value of DOCKER_HOST. If it is empty, or names a socket that exists only on the host
	// machine, the socket that is mounted into the container is used.
	for host, want := range map[string]string{
		"":                           "unix://" + path,
		"unix:///of/the/machine":     "unix://" + path,
		"tcp://docker-proxy:2375":    "tcp://docker-proxy:2375",
		"unix://" + path:             "unix://" + path,
		"ssh://somebody@example.com": "ssh://somebody@example.com",
	} {
		if got, err := (&config{DockerHost: host, DockerSocket: path}).resolveDockerHost(); got != want || err != nil {
			t.Errorf("%q: %q, %v; want %q", host, got, err, want)
		}
	}
}

// An alias is the .NET-style name of a setting, such as SlimData__Directory. docs/configuration.md is
// generated from the settings of all SlimFaas programs, so it lists every alias that they read.
func TestSettingsThatOtherProgramsReadAreNotWarnedAbout(t *testing.T) {
	text, err := os.ReadFile("../../docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	aliases := regexp.MustCompile("`([A-Z][A-Za-z]+__[A-Za-z_]+)`").FindAllStringSubmatch(string(text), -1)
	if len(aliases) < 10 {
		t.Fatalf("docs/configuration.md has only %d .NET aliases", len(aliases))
	}
	for _, alias := range aliases {
		if _, warnings, _ := loadConfig([]string{alias[1] + "=1"}); len(warnings) > 0 {
			t.Errorf("%s is read by some program, and yet: %s", alias[1], warnings)
		}
	}
}
