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

	"github.com/slimfaas/slimfaas/edge/internal/app"
	"github.com/slimfaas/slimfaas/shared/cli"
	"github.com/slimfaas/slimfaas/shared/hold"
	"github.com/slimfaas/slimfaas/shared/job"
	"github.com/slimfaas/slimfaas/shared/notify"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/secret"
	"github.com/slimfaas/slimfaas/shared/settings"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/typed"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const preUninstallUsage = `usage: edge pre-uninstall [--timeout 90s]

Wakes all functions, like wake-all, from an uninstall hook. It needs no running edge and no API key, because it
connects to the queue with EDGE_QUEUE_API and EDGE_SECRETS_DIR. It reports errors, but always exits with 0.
`

// preUninstall implements the command "edge pre-uninstall", which wakes all functions so that none is left at
// zero replicas. It never returns an error, because that would block the uninstall.
func preUninstall(ctx context.Context, args []string, terminal program.Terminal) error {
	flags := flag.NewFlagSet("pre-uninstall", flag.ContinueOnError)
	flags.SetOutput(terminal.Err)
	flags.Usage = func() { fmt.Fprint(terminal.Out, preUninstallUsage) }
	timeout := cli.DefaultWakeAllTimeout
	flags.Var((*typed.DurationFlag)(&timeout), "timeout", "")
	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil || timeout <= 0 {
		timeout = cli.DefaultWakeAllTimeout
		fmt.Fprintf(terminal.Err, "invalid arguments; using a timeout of %s\n", timeout)
	}
	err = wakeAllThroughQueue(ctx, timeout, terminal)
	if err != nil {
		fmt.Fprintf(terminal.Err,
			"%v\nContinuing with the uninstall. Scale up any workloads that remain at 0 replicas manually.\n", err)
	}
	return nil
}

func wakeAllThroughQueue(ctx context.Context, timeout time.Duration, terminal program.Terminal) error {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	queue, err := dialQueue(terminal)
	if err != nil {
		return err
	}
	defer queue.Close()
	for {
		// The keep-awake override makes the scalers wake every function and keep it awake.
		result, err := queue.Do(ctx, hold.KeepAwakeOp(time.Until(deadline)))
		if err == nil && result.GetCode() == wire.Code_CODE_OK {
			break
		}
		if !notify.Sleep(ctx, 500*time.Millisecond) {
			return fmt.Errorf("the queue did not record the request to wake all functions: %w", errors.Join(err, ctx.Err()))
		}
	}
	return cli.WaitUntilAwake(ctx, terminal.Out, func(ctx context.Context) (hold.Progress, error) {
		return readWakeProgress(ctx, queue)
	})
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
		token, err = secret.Read(links.SecretsDir, "token-edge")
		if err != nil {
			return nil, err
		}
	}
	return queueclient.New(queueclient.Options{
		Endpoints: links.QueueAPIURLs, Token: token, Name: "pre-uninstall", TLS: tlsConfig, Log: log,
	}), nil
}

// readWakeProgress reports how many functions are awake, according to a queue node's copy of the function
// table.
func readWakeProgress(ctx context.Context, queue *queueclient.Client) (hold.Progress, error) {
	var records []*wire.FunctionRecord
	scalerHasPublished := false
	// The nil argument means that there is no earlier copy of the table, so all records are fetched.
	for page, err := range queue.PullTable(ctx, nil) {
		if err != nil {
			return hold.Progress{}, err
		}
		// The epoch numbers the terms of leading scalers, and is 0 until one has published the table.
		scalerHasPublished = scalerHasPublished || page.GetDigest().GetVersion().GetEpoch() > 0
		for _, record := range page.GetRecords() {
			if !strings.HasPrefix(record.GetName(), job.FunctionKeyPrefix) {
				records = append(records, record)
			}
		}
	}
	if !scalerHasPublished {
		return hold.Progress{}, errors.New("no scaler has published the list of functions")
	}
	return hold.ProgressOf(records), nil
}
