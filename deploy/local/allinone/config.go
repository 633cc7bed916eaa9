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

	"github.com/slimfaas/slimfaas/shared/settings"
)

const prefix = "SLIMFAAS_"

// config is what this program itself needs to know. Everything else of the environment is for edge, queue and scaler, which get all of it.
type config struct {
	Log          settings.Log
	DataDir      string `env:"DATA_DIR" envDefault:"/data" alias:"SlimData__Directory,SLIMDATA_DIRECTORY" doc:"Directory of everything that is kept: accepted calls, secrets, what users stopped. Mount a volume there."`
	Public       string `env:"EDGE_PUBLIC_ADDRESS" shared:"true" doc:"Address on which callers are answered. Empty: every address, with the port of the first http URL in ASPNETCORE_URLS, else 5000."`
	URLs         string `env:"ASPNETCORE_URLS" shared:"true" doc:"Where the original program listens, as in http://0.0.0.0:30021. Only the port is taken."`
	Orchestrator string `env:"SCALER_ORCHESTRATOR" shared:"true" alias:"SlimFaas__Orchestrator" doc:"docker, or empty: this image has no other."`
	DockerHost   string `env:"DOCKER_HOST" shared:"true" doc:"The Docker engine, as in unix:///var/run/docker.sock. Empty: the socket at DOCKER_SOCKET_PATH."`
	DockerSocket string `env:"DOCKER_SOCKET_PATH" shared:"true" envDefault:"/var/run/docker.sock" doc:"Path of the engine's socket in this container, where DOCKER_HOST names none that is there."`
}

// Validate implements settings.Validator.
func (c *config) Validate() error {
	if kind := strings.ToLower(c.Orchestrator); kind != "" && kind != "docker" {
		return fmt.Errorf("the orchestrator is %q, and this image has docker only; for Kubernetes apply deploy/kubernetes (docs/kubernetes.md)", c.Orchestrator)
	}
	if !filepath.IsAbs(c.DataDir) {
		return fmt.Errorf("%sDATA_DIR=%q is not absolute", prefix, c.DataDir)
	}
	_, err := c.port()
	return err
}

// port is where callers are answered.
func (c *config) port() (int, error) {
	const usual = 5000
	if c.Public != "" {
		_, text, err := net.SplitHostPort(c.Public)
		port, number := strconv.Atoi(text)
		if err != nil || number != nil || port < 1 || port > 65535 {
			return 0, fmt.Errorf("EDGE_PUBLIC_ADDRESS=%q is no address with a port, such as :5000", c.Public)
		}
		return port, nil
	}
	for text := range strings.SplitSeq(c.URLs, ";") {
		// http://+:5000 and http://*:5000 are every address there, and no URLs elsewhere.
		text = strings.NewReplacer("//+", "//0.0.0.0", "//*", "//0.0.0.0").Replace(strings.TrimSpace(text))
		if u, err := url.Parse(text); err == nil && strings.EqualFold(u.Scheme, "http") {
			if port, err := strconv.Atoi(u.Port()); err == nil && port > 0 && port < 1<<16 {
				return port, nil
			}
			return 80, nil
		}
	}
	return usual, nil
}

func (c *config) secretsDir() string { return filepath.Join(c.DataDir, "secrets") }
func (c *config) dockerDir() string  { return filepath.Join(c.DataDir, "docker-driver") }

// engine is the DOCKER_HOST that docker-driver is given. People write that of the machine into the environment, where the socket has another
// path than here.
func (c *config) engine() (host string, err error) {
	path, isSocket := strings.CutPrefix(c.DockerHost, "unix://")
	if c.DockerHost != "" && !isSocket {
		return c.DockerHost, nil
	}
	for _, path := range []string{path, c.DockerSocket, "/var/run/docker.sock"} {
		if info, err := os.Stat(path); err == nil && info.Mode()&os.ModeSocket != 0 {
			return "unix://" + path, nil
		}
	}
	return "", fmt.Errorf("there is no Docker socket at %s; start the container with -v /var/run/docker.sock:/var/run/docker.sock", c.DockerSocket)
}

// others are settings of the original that edge and scaler read. docs/configuration.md lists them, and a test compares.
var others = []string{
	"SlimFaas__CorsAllowOrigin", "SlimFaas__EnableFront", "SlimFaas__JobsConfiguration", "SlimFaas__Namespace", "SlimFaas__RateLimiting",
	"SlimFaas__TrustedProxies", "Kestrel__Limits__KeepAliveTimeout", "Kestrel__Limits__MaxRequestBodySize", "Kestrel__Limits__MaxRequestHeadersTotalSize",
	"Kestrel__Limits__MaxRequestLineSize", "Data__DefaultVisibility", "SlimFaas__WebSocketPort",
}

// load reads the environment. The warnings are about settings of the original that no program here reads.
func load(environ []string) (cfg config, warnings []string, err error) {
	forUs := slices.DeleteFunc(slices.Clone(environ), func(line string) bool {
		name, _, _ := strings.Cut(line, "=")
		return slices.ContainsFunc(others, func(other string) bool { return readsAs(name, other) })
	})
	warnings, err = settings.Load(prefix, &cfg, forUs)
	return cfg, warnings, err
}

// readsAs says whether a variable is a setting of the original, or one below it: A__B and A__B__0 and a:b:c are all of A__B.
func readsAs(name, setting string) bool {
	plain := func(s string) string { return strings.ToLower(strings.ReplaceAll(s, "__", ":")) }
	rest, found := strings.CutPrefix(plain(name), plain(setting))
	return found && (rest == "" || rest[0] == ':')
}
