package natsserver

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/slimfaas/slimfaas/shared/obs"
)

// insecureRoutes is a line of the server that is not true here.
const insecureRoutes = "TLS certificate chain and hostname of solicited routes will not be verified. DO NOT USE IN PRODUCTION!"

// logger puts the server's lines into ours. Its notices are about routine and go to debug.
type logger struct {
	log    *slog.Logger
	seldom *obs.Seldom
}

// warn of what the server says, each message once a second: whoever reaches the port can make it write one for each connection.
func (l logger) warn(format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	// What differs from one connection to the next is its number and its address.
	kind := strings.Map(func(c rune) rune {
		if c >= '0' && c <= '9' {
			return -1
		}
		return c
	}, text)
	l.seldom.Write(kind, func(repeated int) {
		if repeated > 0 {
			l.log.Warn("bus", "message", text, "repeated", repeated)
			return
		}
		l.log.Warn("bus", "message", text)
	})
}

func (l logger) Noticef(format string, v ...any) {
	l.log.Debug("bus", "message", fmt.Sprintf(format, v...))
}
func (l logger) Warnf(format string, v ...any) {
	// Said of every configuration with a verification of its own; ours verifies chain and names (shared/tlsconf), as bus_test proves.
	if format == insecureRoutes {
		return
	}
	l.warn(format, v...)
}
func (l logger) Errorf(format string, v ...any) { l.warn(format, v...) }

// Fatalf does not end the process: the server is then not ready, and readiness says so.
func (l logger) Fatalf(format string, v ...any) {
	l.log.Error("bus", "message", fmt.Sprintf(format, v...))
}
func (l logger) Debugf(format string, v ...any) {
	l.log.Debug("bus", "message", fmt.Sprintf(format, v...))
}
func (l logger) Tracef(string, ...any) {}
