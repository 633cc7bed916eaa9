package natsserver

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/slimfaas/slimfaas/shared/telemetry"
)

// insecureRoutesWarning is a nats-server warning about routes, the connections between NATS servers. It does
// not apply to our TLS configuration.
const insecureRoutesWarning = "TLS certificate chain and hostname of solicited routes will not be verified. " +
	"DO NOT USE IN PRODUCTION!"

// slogAdapter forwards the log of the embedded NATS server (the message bus) to slog. The server's notices
// are routine, so they are logged at debug level.
type slogAdapter struct {
	log     *slog.Logger
	limiter *telemetry.LogLimiter
}

// warnRateLimited logs each distinct message at most once a second, because anyone who can reach the port can
// cause one warning per connection.
func (a slogAdapter) warnRateLimited(format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	// Remove the digits from the limiter's key, so that messages that differ only in a connection ID or an IP
	// address count as the same.
	key := strings.Map(func(c rune) rune {
		if c >= '0' && c <= '9' {
			return -1
		}
		return c
	}, text)
	a.limiter.Write(key, func(suppressedCount int) {
		if suppressedCount > 0 {
			a.log.Warn("bus", "message", text, "repeated", suppressedCount)
			return
		}
		a.log.Warn("bus", "message", text)
	})
}

func (a slogAdapter) Noticef(format string, v ...any) {
	a.log.Debug("bus", "message", fmt.Sprintf(format, v...))
}
func (a slogAdapter) Warnf(format string, v ...any) {
	// The server warns about every TLS configuration with custom verification. Ours does verify the
	// certificate chain and the peer's name (see shared/tlsconf), so the warning is false.
	if format == insecureRoutesWarning {
		return
	}
	a.warnRateLimited(format, v...)
}
func (a slogAdapter) Errorf(format string, v ...any) { a.warnRateLimited(format, v...) }

// Fatalf logs an error but does not exit. The failure shows in the readiness check instead.
func (a slogAdapter) Fatalf(format string, v ...any) {
	a.log.Error("bus", "message", fmt.Sprintf(format, v...))
}
func (a slogAdapter) Debugf(format string, v ...any) {
	a.log.Debug("bus", "message", fmt.Sprintf(format, v...))
}
func (a slogAdapter) Tracef(string, ...any) {}
