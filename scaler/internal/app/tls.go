package app

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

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
	isExposedUnencrypted := !httpserver.IsLoopbackAddr(a.APIAddress)
	for _, rawURL := range slices.Concat(a.QueueAPI, a.BusURLs) {
		u, err := url.Parse(strings.TrimSpace(rawURL))
		switch {
		case err != nil || u.Host == "":
			errs = append(errs, fmt.Errorf("reading the address %q: expected scheme://host:port", rawURL))
		case u.Scheme == "https" || u.Scheme == "tls":
			errs = append(errs, fmt.Errorf("%s asks for TLS: put ca.crt, tls.crt and tls.key into SCALER_SECRETS_DIR", rawURL))
		case httpserver.IsLoopbackAddr(u.Host):
		case a.Insecure:
			isExposedUnencrypted = true
		default:
			errs = append(errs,
				fmt.Errorf("refusing to send the scaler's token unencrypted to %s on another machine: "+
					"put ca.crt, tls.crt and tls.key into SCALER_SECRETS_DIR, "+
					"or allow it with SCALER_INSECURE=true where the network is trusted", u.Host))
		}
	}
	if isExposedUnencrypted && len(errs) == 0 {
		a.Log.Warn("internal links are not encrypted, and other machines reach them: SCALER_INSECURE allows it")
	}
	return tlsConfigs{}, errors.Join(errs...)
}
