package app

import (
	"context"
	"log/slog"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/slimfaas/slimfaas/edge/internal/access/apikey"
	"github.com/slimfaas/slimfaas/edge/internal/synccall"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// files holds what the edge reads from disk.
type files struct {
	tls          *tlsconf.Files             // nil if connections to the queue are not encrypted
	publicCert   *tlsconf.PublicCertificate // nil if the public port has no TLS
	callerKeys   *apikey.Keys               // nil if callers' API keys are not configured
	operatorKeys *apikey.Keys               // nil if operators' API keys are not configured
	waitingPage  synccall.WaitingPage
}

// openFiles reads the certificates, keys and pages that the settings name.
func openFiles(options *Options, log *slog.Logger) (*files, error) {
	f := &files{}
	var err error
	f.tls, err = tlsconf.Open(options.Links.SecretsDir, log, "edge")
	if err != nil {
		return nil, err
	}
	f.publicCert, err = tlsconf.OpenPublicCertificate(options.Listen.TLSCertFile, options.Listen.TLSKeyFile, log)
	if err != nil {
		return nil, err
	}
	f.callerKeys, err = apikey.Open(options.Access.KeysFile, log)
	if err != nil {
		return nil, err
	}
	f.operatorKeys, err = apikey.Open(options.Access.OperatorKeysFile, log)
	if err != nil {
		return nil, err
	}
	mountInfo, _ := os.ReadFile("/proc/self/mountinfo") // absent outside Linux, which means no container
	warnAboutFileMounts(log, string(mountInfo),
		options.Access.KeysFile, options.Access.OperatorKeysFile, options.Listen.TLSCertFile, options.Listen.TLSKeyFile)
	f.waitingPage, err = synccall.ReadWaitingPage(options.Sync.WaitingPageFile)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// startReloading keeps the certificates and keys up to date until ctx is done.
func (f *files) startReloading(ctx context.Context, tasks *errgroup.Group) {
	if f.tls != nil {
		tasks.Go(func() error { return f.tls.Run(ctx) })
	}
	if f.publicCert != nil {
		tasks.Go(func() error { return f.publicCert.Run(ctx) })
	}
	for _, keys := range []*apikey.Keys{f.callerKeys, f.operatorKeys} {
		if keys != nil {
			tasks.Go(func() error { return keys.Run(ctx) })
		}
	}
}
