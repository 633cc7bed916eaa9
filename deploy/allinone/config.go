package main

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/program/settings"
)

const envPrefix = "SLIMFAAS_"

// config holds the settings that this program itself needs. The whole environment is also passed on to the programs
// that it starts: edge, queue and scaler.
//
// A variable's name is envPrefix plus the env tag, or the tag alone with shared:"true". alias lists the names
// that SlimFaas for .NET, the predecessor of this implementation, uses for the setting.
type config struct {
	Log            settings.Log
	DataDir        string `env:"DATA_DIR" envDefault:"/data" alias:"SlimData__Directory,SLIMDATA_DIRECTORY" doc:"Directory for all persistent state: async calls, secrets and the list of manually stopped functions. Mount a volume here."`
	PublicAddress  string `env:"EDGE_PUBLIC_ADDRESS" shared:"true" doc:"Listen address for calls to functions. If empty, all interfaces, on the port of the first http URL in ASPNETCORE_URLS, or else on port 5000."`
	ASPNetCoreURLs string `env:"ASPNETCORE_URLS" shared:"true" doc:"Listen URLs of SlimFaas for .NET, such as http://0.0.0.0:30021. Only the port is used, as the default for EDGE_PUBLIC_ADDRESS."`
	Orchestrator   string `env:"SCALER_ORCHESTRATOR" shared:"true" alias:"SlimFaas__Orchestrator" doc:"Orchestrator that runs the functions. It must be docker or empty, because this image supports no other."`
	// DockerHost is the engine's URL, and DockerSocket the socket path to fall back on; see
	// resolveDockerHost.
	DockerHost   string `env:"DOCKER_HOST" shared:"true" doc:"Address of the Docker engine, such as unix:///var/run/docker.sock. If empty, the socket at DOCKER_SOCKET_PATH."`
	DockerSocket string `env:"DOCKER_SOCKET_PATH" shared:"true" envDefault:"/var/run/docker.sock" doc:"Path of the Docker socket in this container. It is used if DOCKER_HOST is empty or names a socket that does not exist."`
}

// Validate implements settings.Validator.
func (c *config) Validate() error {
	if kind := strings.ToLower(c.Orchestrator); kind != "" && kind != "docker" {
		return fmt.Errorf("the orchestrator is %q, but this image supports only docker; for Kubernetes, "+
			"apply deploy/kubernetes (docs/operations/kubernetes.md)", c.Orchestrator)
	}
	if !filepath.IsAbs(c.DataDir) {
		return fmt.Errorf("%sDATA_DIR=%q is not absolute", envPrefix, c.DataDir)
	}
	_, err := c.publicPort()
	return err
}

// publicPort returns the port on which the edge accepts callers.
func (c *config) publicPort() (int, error) {
	const defaultPort = 5000
	if c.PublicAddress != "" {
		_, text, err := net.SplitHostPort(c.PublicAddress)
		port, portErr := strconv.Atoi(text)
		if err != nil || portErr != nil || port < 1 || port > 65535 {
			return 0, fmt.Errorf("EDGE_PUBLIC_ADDRESS=%q: expected an address with a port, such as :5000", c.PublicAddress)
		}
		return port, nil
	}
	for text := range strings.SplitSeq(c.ASPNetCoreURLs, ";") {
		// In ASP.NET, the hosts + and * mean all addresses, but they are not valid in a URL.
		text = strings.NewReplacer("//+", "//0.0.0.0", "//*", "//0.0.0.0").Replace(strings.TrimSpace(text))
		if u, err := url.Parse(text); err == nil && strings.EqualFold(u.Scheme, "http") {
			if port, err := strconv.Atoi(u.Port()); err == nil && port > 0 && port < 1<<16 {
				return port, nil
			}
			return 80, nil
		}
	}
	return defaultPort, nil
}

func (c *config) secretsDir() string      { return filepath.Join(c.DataDir, "secrets") }
func (c *config) dockerDriverDir() string { return filepath.Join(c.DataDir, "docker-driver") }

// resolveDockerHost returns the DOCKER_HOST for docker-driver, the process that talks to the Docker engine on
// the scaler's behalf. Users often pass the host machine's value, whose socket path does not exist in the
// container, so it falls back to the mounted socket.
func (c *config) resolveDockerHost() (host string, err error) {
	path, isSocket := strings.CutPrefix(c.DockerHost, "unix://")
	if c.DockerHost != "" && !isSocket {
		return c.DockerHost, nil
	}
	for _, path := range []string{path, c.DockerSocket, "/var/run/docker.sock"} {
		if info, err := os.Stat(path); err == nil && info.Mode()&os.ModeSocket != 0 {
			return "unix://" + path, nil
		}
	}
	return "", fmt.Errorf("there is no Docker socket at %s; start the container with -v "+
		"/var/run/docker.sock:/var/run/docker.sock", c.DockerSocket)
}

// dotnetSettingsReadElsewhere are the settings of SlimFaas for .NET that the edge and the scaler read. A test
// compares them with docs/configuration.md.
var dotnetSettingsReadElsewhere = []string{
	"SlimFaas__CorsAllowOrigin", "SlimFaas__EnableFront", "SlimFaas__JobsConfiguration", "SlimFaas__Namespace",
	"SlimFaas__RateLimiting",
	"SlimFaas__TrustedProxies", "Kestrel__Limits__KeepAliveTimeout", "Kestrel__Limits__MaxRequestBodySize",
	"Kestrel__Limits__MaxRequestHeadersTotalSize",
	"Kestrel__Limits__MaxRequestLineSize", "Data__DefaultVisibility", "SlimFaas__WebSocketPort",
	"SlimFaas__Streams__DefaultVisibility",
}

// loadConfig reads the environment. The warnings name settings of SlimFaas for .NET that no program here
// reads.
func loadConfig(environ []string) (cfg config, warnings []string, err error) {
	// settings.Load warns about .NET settings that config lacks, so hide those that other programs read.
	filteredEnviron := slices.DeleteFunc(slices.Clone(environ), func(line string) bool {
		name, _, _ := strings.Cut(line, "=")
		return slices.ContainsFunc(dotnetSettingsReadElsewhere, func(other string) bool {
			return matchesSetting(name, other)
		})
	})
	warnings, err = settings.Load(envPrefix, &cfg, filteredEnviron)
	return cfg, warnings, err
}

// matchesSetting reports whether a variable is the given .NET setting or nested below it. For example, A__B,
// A__B__0 and a:b:c all match A__B.
func matchesSetting(name, setting string) bool {
	normalize := func(s string) string { return strings.ToLower(strings.ReplaceAll(s, "__", ":")) }
	rest, found := strings.CutPrefix(normalize(name), normalize(setting))
	return found && (rest == "" || rest[0] == ':')
}
