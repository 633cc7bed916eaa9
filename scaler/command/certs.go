package command

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/certs"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube"
	"github.com/slimfaas/slimfaas/shared/obs"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/settings"
)

const certsUsage = `scaler certs makes the secrets of an installation: in Kubernetes in the
namespace it runs in, or with --dir in folders.

  scaler certs init              make the Secrets slimfaas-ca, slimfaas-bus and slimfaas-tls where
                                 they are not there yet
  scaler certs renew [--force]   replace the certificates when less than a third of their life is
                                 left; programs read them again
  scaler certs init --dir DIR    make and renew what each program reads in a folder of its own:
                                 DIR/edge, queue, scaler and docker-driver.
                                 DIR/ca keeps the authority, for this command alone. It runs as
                                 root, for the others run as user 65532.

Settings: SCALER_KUBECONFIG, SCALER_OWN_NAMESPACE, LOG_LEVEL, LOG_FORMAT.
`

// runCerts implements "scaler certs".
func runCerts(ctx context.Context, args []string, terminal program.Terminal) error {
	args = normalizeFlags(args)
	if len(args) == 0 || slices.Contains([]string{"help", "--help", "-h"}, args[0]) {
		fmt.Fprint(terminal.Out, certsUsage)
		return nil
	}
	var cfg struct {
		Log     settings.Log
		Cluster struct {
			OwnNamespace string `env:"OWN_NAMESPACE"`
			Kubeconfig   string `env:"KUBECONFIG"`
		}
	}
	if _, err := settings.Load(envPrefix, &cfg, terminal.Environ); err != nil {
		return err
	}
	log, err := obs.NewLogger(terminal.Err, cfg.Log.Level.String(), cfg.Log.Format)
	if err != nil {
		return err
	}
	if len(args) == 3 && args[0] == "init" && args[1] == "--dir" {
		return certs.InitDirs(args[2], time.Now(), os.Lchown, log)
	}
	driver, err := kube.New(kube.Options{
		Kubeconfig: cfg.Cluster.Kubeconfig, OwnNamespace: cfg.Cluster.OwnNamespace, Log: log,
	})
	if err != nil {
		return err
	}
	switch {
	case args[0] == "init" && len(args) == 1:
		return certs.Init(ctx, driver, log)
	case args[0] == "renew" && (len(args) == 1 || len(args) == 2 && args[1] == "--force"):
		return certs.Renew(ctx, driver, time.Now(), len(args) == 2, log)
	}
	return program.UsageErrorf("unknown: scaler certs %q; try scaler certs --help", args)
}

// normalizeFlags rewrites -flag as --flag, so that both forms are accepted, as in the other commands.
func normalizeFlags(args []string) []string {
	args = slices.Clone(args)
	for i, arg := range args {
		if len(arg) > 2 && arg[0] == '-' && arg[1] != '-' {
			args[i] = "-" + arg
		}
	}
	return args
}
