package natsserver

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/slimfaas/slimfaas/shared/obs"
)

// insecureRoutesWarning is a nats-server warning that does not apply to our TLS configuration.
const insecureRoutesWarning = "TLS certificate chain and hostname of solicited routes will not be verified. " +
	"DO NOT USE IN PRODUCTION!"

// slogAdapter forwards the NATS server's log to slog. Its notices are routine, so they are logged at debug
// level.
type slogAdapter struct {
	log     *slog.Logger
	limiter *obs.LogLimiter
}

// warnRateLimited logs each distinct message at most once a second, because anyone who can reach the port can
// cause one warning per connection.
func (l slogAdapter) warnRateLimited(format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	// Ignore digits, since messages for different connections differ only in their number and address.
	key := strings.Map(func(c rune) rune {
		if c >= '0' && c <= '9' {
			return -1
		}
		return c
	}, text)
	l.limiter.Write(key, func(repeated int) {
		if repeated > 0 {
			l.log.Warn("bus", "message", text, "repeated", repeated)
			return
		}
		l.log.Warn("bus", "message", text)
	})
}

func (l slogAdapter) Noticef(format string, v ...any) {
	l.log.Debug("bus", "message", fmt.Sprintf(format, v...))
}
func (l slogAdapter) Warnf(format string, v ...any) {
	// The server warns about every TLS configuration with custom verification. Ours verifies the chain and
	// the names (see shared/tlsconf), as tls_test.go checks.
	if format == insecureRoutesWarning {
		return
	}
	l.warnRateLimited(format, v...)
}
func (l slogAdapter) Errorf(format string, v ...any) { l.warnRateLimited(format, v...) }

// Fatalf logs an error but does not exit. The failure shows in the readiness check instead.
func (l slogAdapter) Fatalf(format string, v ...any) {
	l.log.Error("bus", "message", fmt.Sprintf(format, v...))
}
func (l slogAdapter) Debugf(format string, v ...any) {
	l.log.Debug("bus", "message", fmt.Sprintf(format, v...))
}
func (l slogAdapter) Tracef(string, ...any) {}
