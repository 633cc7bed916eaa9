package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// unprivilegedID is the user and group ID of every process in the container except `scaler docker-driver`,
// which stays root to use the Docker socket.
const unprivilegedID = 65532

// bootstrap prepares the data directory and replaces this process with `scaler docker-driver`, the only
// process that may use the Docker socket. It returns only on failure.
func bootstrap(environ []string, stderr io.Writer) error {
	cfg, warnings, err := loadConfig(environ)
	if err != nil {
		return err
	}
	log, err := telemetry.NewLogger(stderr, cfg.Log.Level.String(), cfg.Log.Format)
	if err != nil {
		return err
	}
	log = log.With("process", "slimfaas")
	for _, warning := range warnings {
		log.Warn("settings warning", "warning", warning)
	}
	dockerHost, err := cfg.resolveDockerHost()
	if err != nil {
		return err
	}
	port, err := cfg.publicPort()
	if err != nil {
		return err
	}
	log.Info("slimfaas starts", "version", telemetry.Version, "port", port, "data", cfg.DataDir, "engine", dockerHost)
	warnOfMissingCapabilities(log)
	dialer := net.Dialer{Timeout: time.Second}
	if err := errors.Join(checkSocketAccess(dockerHost, dialer.Dial), prepareDataDir(cfg)); err != nil {
		return withPermissionAdvice(err, os.Getuid(), cfg.DataDir)
	}
	executable, err := os.Executable()
	if err != nil {
		return fmt.Errorf("finding own executable: %w", err)
	}
	scaler := filepath.Join(filepath.Dir(executable), "scaler")
	// docker-driver runs the command after "--" as the unprivileged user: this program again, which with
	// superviseCommand starts and supervises the other processes.
	err = syscall.Exec(scaler, []string{scaler, "docker-driver", "--", executable, superviseCommand},
		cfg.childEnviron(environ, dockerHost, port))
	return fmt.Errorf("executing docker-driver: %w", err)
}

// checkSocketAccess returns an error if this process may not use the Docker socket. It ignores other failures,
// because docker-driver waits for an engine that is still starting.
func checkSocketAccess(dockerHost string, dial func(network, address string) (net.Conn, error)) error {
	path, isSocket := strings.CutPrefix(dockerHost, "unix://")
	if !isSocket {
		return nil
	}
	conn, err := dial("unix", path)
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("connecting to the Docker socket: %w", err)
	}
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return nil
}

// withPermissionAdvice adds a remedy to err if it is a permission error. uid is the user that the container runs as.
func withPermissionAdvice(err error, uid int, dataDir string) error {
	if !errors.Is(err, os.ErrPermission) {
		return err
	}
	advice := "Remove --cap-drop (cap_drop: in Compose), because SlimFaas drops its privileges by itself."
	if uid != 0 {
		advice = fmt.Sprintf("The container runs as user %d. Remove --user (user: in Compose), because SlimFaas drops "+
			"its privileges by itself.\nIf it must not start as root, use --user %d "+
			"--group-add $(stat -c %%g /var/run/docker.sock), and let that user own %s.", uid, unprivilegedID, dataDir)
	}
	return fmt.Errorf("%w\n%s\nOn a host with SELinux, also set --security-opt label=disable", err, advice)
}

// childEnviron returns the environment for docker-driver and the SlimFaas programs edge, queue and scaler. It
// is environ with the settings that this program has resolved replaced by their canonical names and values.
// The names to replace include those of the predecessor, SlimFaas for .NET, in any spelling that .NET
// accepts.
func (c *config) childEnviron(environ []string, dockerHost string, port int) []string {
	replacedSettingNames := []string{
		"SlimData__Directory", "SLIMDATA_DIRECTORY", "SlimFaas__Orchestrator", "SCALER_ORCHESTRATOR", "ASPNETCORE_URLS",
		"DOCKER_HOST", "DOCKER_SOCKET_PATH",
	}
	environ = slices.DeleteFunc(slices.Clone(environ), func(line string) bool {
		name, _, _ := strings.Cut(line, "=")
		return slices.ContainsFunc(replacedSettingNames, func(other string) bool { return matchesSetting(name, other) })
	})
	address := c.PublicAddress
	if address == "" {
		address = fmt.Sprintf(":%d", port)
	}
	// SharedEnvironmentVariable stops each program from warning about .NET settings that another one may
	// read.
	return append(environ, settings.SharedEnvironmentVariable+"=true", envPrefix+"DATA_DIR="+c.DataDir,
		"EDGE_PUBLIC_ADDRESS="+address,
		"DOCKER_HOST="+dockerHost, "SCALER_DOCKER_DIR="+c.dockerDriverDir(), "SCALER_SECRETS_DIR="+c.secretsDir())
}

// prepareDataDir creates the data directory and the secrets, and makes the unprivileged user their owner,
// because a new volume belongs to root.
func prepareDataDir(cfg config) error {
	if err := os.MkdirAll(cfg.DataDir, 0o755); err != nil {
		return fmt.Errorf("creating the data directory: %w", err)
	}
	if err := keygen.EnsureSecrets(cfg.secretsDir()); err != nil {
		return err
	}
	if os.Getuid() != 0 {
		return nil
	}
	secrets, err := os.ReadDir(cfg.secretsDir())
	paths := []string{cfg.DataDir, cfg.secretsDir()}
	for _, file := range secrets {
		paths = append(paths, filepath.Join(cfg.secretsDir(), file.Name()))
	}
	for _, path := range paths {
		err = errors.Join(err, os.Lchown(path, unprivilegedID, unprivilegedID))
	}
	if err != nil {
		return fmt.Errorf("changing the owner of %s to user %d: %w", cfg.DataDir, unprivilegedID, err)
	}
	return nil
}
