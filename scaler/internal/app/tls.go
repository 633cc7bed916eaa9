package app

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"

	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

// tlsConfigs holds the TLS configuration of a scaler's connections. Nil means unencrypted.
type tlsConfigs struct {
	api   *tls.Config // server side, for connections from queue nodes
	queue *tls.Config // client side, for the queue nodes' API and bus
}

// loadTLS loads the certificates. If there are none, it refuses non-loopback addresses unless SCALER_INSECURE
// is set, so that tokens and bus traffic do not cross an untrusted network.
func (a *App) loadTLS() (tlsConfigs, error) {
	var err error
	a.tls, err = tlsconf.Open(a.SecretsDir, a.Log, "scaler")
	if err != nil {
		return tlsConfigs{}, err
	}
	if a.tls != nil {
		queuePeers := tlsconf.Names("queue")
		return tlsConfigs{api: a.tls.Server(queuePeers), queue: a.tls.Client(queuePeers)}, nil
	}
	var errs []error
	if err := httpserver.RefuseInsecure(a.APIAddress, a.Insecure); err != nil {
		errs = append(errs, fmt.Errorf("SCALER_API_ADDRESS: %w", err))
	}
	policy := httpserver.PeerPolicy{
		Program:  "scaler",
		Insecure: a.Insecure,
	}
	sendsPlaintextRemotely, err := policy.CheckURLs(slices.Concat(a.QueueAPI, a.BusURLs))
	if err != nil {
		errs = append(errs, err)
	}
	isExposedUnencrypted := sendsPlaintextRemotely || !httpserver.IsLoopbackAddr(a.APIAddress)
	if isExposedUnencrypted && len(errs) == 0 {
		a.Log.Warn("internal links are not encrypted, and other machines reach them: SCALER_INSECURE allows it")
	}
	return tlsConfigs{}, errors.Join(errs...)
}
