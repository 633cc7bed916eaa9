package main

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"syscall"
)

// rootCapabilities are what the container needs if it starts as root, by their bits in capabilities(7).
var rootCapabilities = []struct {
	bit  int
	name string
}{{0, "CHOWN"}, {1, "DAC_OVERRIDE"}, {3, "FOWNER"}, {5, "KILL"}, {6, "SETGID"}, {7, "SETUID"}}

// warnOfMissingCapabilities names the capabilities that root lacks, because the symptoms can come much later: without
// KILL there is no graceful shutdown, and without FOWNER only the first start succeeds.
func warnOfMissingCapabilities(log *slog.Logger) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil || os.Getuid() != 0 {
		return
	}
	if missing := missingCapabilities(string(status)); missing != "" {
		log.Warn("the container lacks capabilities that SlimFaas needs to start and to shut down gracefully",
			"missing", missing, "remedy", "add them with --cap-add (cap_add: in Compose)")
	}
}

// missingCapabilities lists the rootCapabilities that are not effective according to the text of /proc/self/status.
func missingCapabilities(status string) string {
	_, value, _ := strings.Cut(status, "CapEff:")
	var effective uint64
	if _, err := fmt.Sscanf(value, "%x", &effective); err != nil {
		return ""
	}
	var missing []string
	for _, capability := range rootCapabilities {
		if effective&(1<<capability.bit) == 0 {
			missing = append(missing, capability.name)
		}
	}
	return strings.Join(missing, ", ")
}

// withTempDirAdvice adds a remedy to err if it is a failure to write in the temporary directory dir. A plain tmpfs is
// not enough there, because it belongs to root and gets the mode of the image's directory.
func withTempDirAdvice(err error, uid int, dir string) error {
	var pathErr *os.PathError
	if !errors.As(err, &pathErr) || !strings.HasPrefix(pathErr.Path, dir+"/") {
		return err
	}
	if !errors.Is(err, os.ErrPermission) && !errors.Is(err, syscall.EROFS) {
		return err
	}
	return fmt.Errorf("%w\nMount a writable directory with --tmpfs %s:uid=%d (tmpfs: in Compose)", err, dir, uid)
}
