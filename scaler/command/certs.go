package command

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/certs"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/telemetry"
)

const certsUsage = `scaler certs creates the secrets of an installation: as Kubernetes Secrets in the
namespace that it runs in, or with --dir as files.

  scaler certs init              create the Secrets slimfaas-ca, slimfaas-bus and slimfaas-tls
                                 if they do not exist
  scaler certs renew [--force]   replace the certificates if less than a third of their lifetime
                                 is left; the programs reload them
  scaler certs init --dir DIR    create or renew each program's secrets in DIR/edge, DIR/queue,
                                 DIR/scaler and DIR/docker-driver. DIR/ca holds the CA, which only
                                 this command reads. Run by root, it gives the files to user 65532,
                                 which the images run as. Otherwise they belong to you.

Settings: SCALER_KUBECONFIG, SCALER_OWN_NAMESPACE, LOG_LEVEL, LOG_FORMAT.
`

// runCerts implements "scaler certs".
func runCerts(ctx context.Context, args []string, terminal program.Terminal) error {
	args = normalizeFlags(args)
	if len(args) == 0 || args[0] == "help" || program.WantsHelp(args) {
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
	log, err := telemetry.NewLogger(terminal.Err, cfg.Log.Level.String(), cfg.Log.Format)
	if err != nil {
		return err
	}
	if len(args) == 3 && args[0] == "init" && args[1] == "--dir" {
		chown := os.Lchown
		if os.Geteuid() != 0 { // only root can give files away
			chown = func(string, int, int) error { return nil }
		}
		return certs.InitDirs(args[2], time.Now(), chown, log)
	}
	kube.SetClientLogger(log)
	driver, err := kube.New(kube.Options{
		Kubeconfig:   cfg.Cluster.Kubeconfig,
		OwnNamespace: cfg.Cluster.OwnNamespace,
		Log:          log,
	})
	if err != nil {
		return err
	}
	switch {
	case args[0] == "init" && len(args) == 1:
		return certs.Init(ctx, driver.Secrets(), log)
	case args[0] == "renew" && (len(args) == 1 || (len(args) == 2 && args[1] == "--force")):
		return certs.Renew(ctx, driver.Secrets(), time.Now(), len(args) == 2, log)
	}
	return program.UsageErrorf("unknown arguments %q; see scaler certs --help", args)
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
