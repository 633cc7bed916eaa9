package local

import (
	"cmp"
	"context"
	"fmt"
	"os"
)

// service describes where the systemd service of the Linux packages has its files.
type service struct{ unitFile, stateDir string }

var packagedService = service{unitFile: "/usr/lib/systemd/system/slimfaas.service", stateDir: "/var/lib/slimfaas"}

// OpenService returns the stack of the systemd service, if it is running as this user.
func OpenService(ctx context.Context) (stack Stack, isRunning bool) {
	return OpenStack(ctx, packagedService.stateDir)
}

// WithServiceAdvice adds how to reach the systemd service to the error of a command that has found no stack, if that
// service is installed.
func WithServiceAdvice(err error) error { return packagedService.withAdvice(err) }

// ServiceHasState reports whether the systemd service has ever run on this machine.
func ServiceHasState() bool {
	_, err := os.Lstat(packagedService.stateDir)
	return err == nil
}

func (s service) withAdvice(err error) error {
	if _, statErr := os.Stat(s.unitFile); statErr != nil {
		return err
	}
	return fmt.Errorf("%w. For the systemd service, check `systemctl status slimfaas`, "+
		"and put `sudo -u %s` before this command", err, cmp.Or(ownerName(s.stateDir), "slimfaas"))
}
