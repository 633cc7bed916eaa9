package command

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
	"github.com/slimfaas/slimfaas/shared/wire/override"
)

const preUninstallUsage = `usage: edge pre-uninstall [--timeout 90s] [--open-restricted-services]

Wakes all functions, like wake-all, from an uninstall hook. It needs no running edge and no API key, because it
connects to the queue with EDGE_QUEUE_API and EDGE_SECRETS_DIR. It reports errors, but always exits with 0.

It then has the scaler point the routed Kubernetes Services at their pods. A Service whose workload restricts access,
or has invalid annotations, is closed instead, unless you pass --open-restricted-services.
`

// preUninstall implements the command "edge pre-uninstall", which wakes all functions so that none is left at
// zero replicas. It never returns an error, because that would block the uninstall.
func preUninstall(ctx context.Context, args []string, terminal program.Terminal) error {
	if program.WantsHelp(args) { // wherever it stands, because invalid arguments do not stop this command
		fmt.Fprint(terminal.Out, preUninstallUsage)
		return nil
	}
	flags := flag.NewFlagSet("pre-uninstall", flag.ContinueOnError)
	flags.SetOutput(terminal.Err)
	flags.Usage = func() { fmt.Fprint(terminal.Out, preUninstallUsage) }
	timeout := cli.DefaultWakeAllTimeout
	flags.Var((*userinput.DurationFlag)(&timeout), "timeout", "")
	openRestricted := flags.Bool("open-restricted-services", false, "")
	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil || timeout <= 0 {
		timeout = cli.DefaultWakeAllTimeout
		fmt.Fprintf(terminal.Err, "invalid arguments; using a timeout of %s\n", timeout)
	}
	err = prepareUninstall(ctx, timeout, *openRestricted, terminal)
	if err != nil {
		fmt.Fprintf(terminal.Err,
			"%v\nContinuing with the uninstall. Scale up any workloads that remain at 0 replicas manually.\n", err)
	}
	return nil
}

func prepareUninstall(
	ctx context.Context, timeout time.Duration, openRestricted bool, terminal program.Terminal,
) error {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	queue, err := dialQueue(terminal)
	if err != nil {
		return err
	}
	defer queue.Close()
	// The keep-awake override makes the scalers wake every function and keep it awake.
	if err := submitUntilRecorded(ctx, queue, override.KeepAwakeOp(time.Until(deadline))); err != nil {
		return fmt.Errorf("the queue did not record the request to wake all functions: %w", err)
	}
	// If Services are routed, a function that never becomes ready must leave time to hand them over.
	handoverAt := deadline.Add(-timeout / 6)
	wakeCtx, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	var services []*wire.RoutedService
	err = cli.WaitUntilAwake(wakeCtx, terminal.Out, func(ctx context.Context) (override.Progress, error) {
		progress, current, err := readWakeProgress(ctx, queue)
		if len(current) > 0 {
			services = current
			progress.Services = nil // handOverServices names them
		}
		if len(services) > 0 && time.Now().After(handoverAt) {
			stopWaiting()
		}
		return progress, err
	})
	if len(services) > 0 {
		handOverServices(ctx, terminal.Out, queue, services, openRestricted)
	}
	return err
}

// submitUntilRecorded repeats an operation until the queue has recorded it or ctx ends.
func submitUntilRecorded(ctx context.Context, queue *queueclient.Client, op *wire.Op) error {
	for {
		result, err := queue.Do(ctx, op)
		if err == nil && result.GetCode() == wire.Code_CODE_OK {
			return nil
		}
		if !notify.Sleep(ctx, 500*time.Millisecond) {
			return errors.Join(err, ctx.Err())
		}
	}
}

// dialQueue returns a queue client that authenticates with the edge's token and TLS certificate.
func dialQueue(terminal program.Terminal) (*queueclient.Client, error) {
	var cfg config
	_, _ = settings.Load(envPrefix, &cfg, terminal.Environ) // the settings that only a running edge needs may be missing
	links := cfg.Neighbor
	if len(links.QueueAPIURLs) == 0 {
		return nil, fmt.Errorf("%sQUEUE_API is not set: use the same value as on the edges", envPrefix)
	}
	log := slog.New(slog.NewTextHandler(terminal.Err, &slog.HandlerOptions{Level: slog.LevelError}))
	tlsFiles, err := tlsconf.Open(links.SecretsDir, log, "edge")
	if err != nil {
		return nil, err
	}
	var tlsConfig *tls.Config
	if tlsFiles != nil {
		tlsConfig = tlsFiles.Client(tlsconf.Names("queue"))
	}
	_, err = app.CheckQueueURLs(links, tlsFiles != nil)
	if err != nil {
		return nil, err
	}
	var token string
	if links.SecretsDir != "" {
		token, err = secretfile.Read(links.SecretsDir, "token-edge")
		if err != nil {
			return nil, err
		}
	}
	return queueclient.New(queueclient.Options{
		Endpoints: links.QueueAPIURLs,
		Token:     token,
		Name:      "pre-uninstall",
		TLS:       tlsConfig,
		Log:       log,
	}), nil
}

// readWakeProgress reports how many functions are awake, according to a queue node's copy of the function
// table. It also returns the routed Services.
func readWakeProgress(
	ctx context.Context, queue *queueclient.Client,
) (override.Progress, []*wire.RoutedService, error) {
	var services []*wire.RoutedService
	var records []*wire.FunctionRecord
	scalerHasPublished := false
	// The nil argument means that there is no earlier copy of the table, so all records are fetched.
	for page, err := range queue.PullTable(ctx, nil) {
		if err != nil {
			return override.Progress{}, nil, err
		}
		// The epoch numbers the terms of leading scalers, and is 0 until one has published the table.
		scalerHasPublished = scalerHasPublished || page.GetDigest().GetVersion().GetEpoch() > 0
		for _, record := range page.GetRecords() {
			services = append(services, record.GetServices()...)
			if !strings.HasPrefix(record.GetName(), job.FunctionKeyPrefix) || len(record.GetFollowers()) > 0 {
				records = append(records, record)
			}
		}
	}
	if !scalerHasPublished {
		return override.Progress{}, nil, errors.New("no scaler has published the list of functions")
	}
	return override.ProgressOf(records), services, nil
}
