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
	"github.com/slimfaas/slimfaas/shared/wire"
)

const preUninstallUsage = `usage: edge pre-uninstall [--timeout 90s]

Does what wake-all does, for an uninstall hook. It needs no running edge and no API key: it reaches the queue with
EDGE_QUEUE_API and EDGE_SECRETS_DIR. It reports what went wrong, but always exits with 0.
`

// preUninstall runs edge pre-uninstall. It never returns an error, because that would block the uninstall.
func preUninstall(ctx context.Context, args []string, t program.Terminal) error {
	flags := flag.NewFlagSet("pre-uninstall", flag.ContinueOnError)
	flags.SetOutput(t.Err)
	flags.Usage = func() { fmt.Fprint(t.Out, preUninstallUsage) }
	timeout := flags.Duration("timeout", cli.DefaultWakeAllTimeout, "")
	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil || *timeout <= 0 {
		*timeout = cli.DefaultWakeAllTimeout
		fmt.Fprintf(t.Err, "invalid arguments; using a timeout of %s\n", *timeout)
	}
	err = wakeAllThroughQueue(ctx, *timeout, t)
	if err != nil {
		fmt.Fprintf(t.Err, "%v\nThe uninstall goes on. Scale workloads that remain at 0 replicas yourself.\n", err)
	}
	return nil
}

func wakeAllThroughQueue(ctx context.Context, timeout time.Duration, t program.Terminal) error {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	queue, err := dialQueue(t)
	if err != nil {
		return err
	}
	defer queue.Close()
	for {
		result, err := queue.Do(ctx, hold.KeepAwakeOp(time.Until(deadline)))
		if err == nil && result.GetCode() == wire.Code_CODE_OK {
			break
		}
		if !notify.Pause(ctx, 500*time.Millisecond) {
			return fmt.Errorf("the queue did not record the request to wake all functions: %w", errors.Join(err, ctx.Err()))
		}
	}
	return cli.WaitUntilAwake(ctx, t.Out, func(ctx context.Context) (hold.Progress, error) {
		return readProgress(ctx, queue)
	})
}

// dialQueue returns a client with an edge's credentials.
func dialQueue(t program.Terminal) (*queueclient.Client, error) {
	var cfg config
	_, _ = settings.Load(envPrefix, &cfg, t.Environ) // the settings that only a running edge needs may be missing
	links := cfg.Neighbor
	if len(links.QueueAPI) == 0 {
		return nil, fmt.Errorf("%sQUEUE_API is empty: set it as for the edges", envPrefix)
	}
	log := slog.New(slog.NewTextHandler(t.Err, &slog.HandlerOptions{Level: slog.LevelError}))
	files, err := tlsconf.Open(links.SecretsDir, log, "edge")
	if err != nil {
		return nil, err
	}
	var tlsConfig *tls.Config
	if files != nil {
		tlsConfig = files.Client(tlsconf.Names("queue"))
	}
	_, err = app.CheckLinks(links, files != nil)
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
		Endpoints: links.QueueAPI, Token: token, Name: "pre-uninstall", TLS: tlsConfig, Log: log,
	}), nil
}

// readProgress reads a queue node's copy of the function table.
func readProgress(ctx context.Context, queue *queueclient.Client) (hold.Progress, error) {
	var records []*wire.FunctionRecord
	published := false
	for page, err := range queue.PullTable(ctx, nil) {
		if err != nil {
			return hold.Progress{}, err
		}
		published = published || page.GetDigest().GetVersion().GetEpoch() > 0
		for _, record := range page.GetRecords() {
			if !strings.HasPrefix(record.GetName(), job.TablePrefix) {
				records = append(records, record)
			}
		}
	}
	if !published {
		return hold.Progress{}, errors.New("no scaler has published the list of functions")
	}
	return hold.ProgressOf(records), nil
}
