package replicas

import (
	"net/netip"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

func TestSelectSocket(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	sockets := func(all ...int) (own []ports.Socket) {
		for i, port := range all {
			own = append(own, ports.Socket{ID: uint64(i), IP: netip.IPv6Loopback(), Port: port})
		}
		return own
	}
	for _, c := range []struct {
		name     string
		selector portSelector
		own      []ports.Socket
		after    time.Duration // since the sockets were first seen
		port     int
		certain  bool
	}{
		{"no sockets", portSelector{assigned: 5010}, nil, time.Minute, 0, false},
		{"the assigned port", portSelector{assigned: 5010}, sockets(3000, 5010), 0, 5010, true},
		{"the declared port wins", portSelector{assigned: 5010, declared: 3000}, sockets(5010, 3000), 0, 3000, true},
		{"the declared port is not open", portSelector{assigned: 5010, declared: 3000}, sockets(5010), time.Minute, 0, false},
		{"the port of the last start", portSelector{assigned: 5010, previous: 3000}, sockets(9229, 3000), 0, 3000, true},
		{"another port, not settled yet", portSelector{assigned: 5010}, sockets(3000), settleTime / 2, 0, false},
		{"another port, settled", portSelector{assigned: 5010}, sockets(3000), settleTime, 3000, false},
		{"two other ports: the first is probed first", portSelector{assigned: 5010}, sockets(3000, 3001), settleTime,
			3000, false},
		{"and then the second", portSelector{assigned: 5010, candidateIndex: 1}, sockets(3000, 3001), settleTime,
			3001, false},
		{"neither port has responded", portSelector{assigned: 5010, candidateIndex: 1}, sockets(3000, 3001),
			missingPathTimeout + 1, 3000, true},
		{"the health port is skipped", portSelector{assigned: 5010, healthPort: 3000}, sockets(3000, 3001),
			settleTime, 3001, true},
		{"the health port is the only port", portSelector{assigned: 5010, healthPort: 3000}, sockets(3000),
			settleTime, 3000, true},
	} {
		turn := c.selector.candidateIndex
		c.selector.selectSocket(begin, c.own)
		c.selector.candidateIndex = turn
		if got := c.selector.selectSocket(begin.Add(c.after), c.own); got.socket.Port != c.port || got.certain != c.certain {
			t.Errorf("%s: %+v, want port %d, sure %v", c.name, got, c.port, c.certain)
		}
	}
}

func TestContestedPort(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		program, printed string
		command          []string
		previous, want   int
		noFailure        bool
	}{
		{"node", `Error: listen EADDRINUSE: address already in use :::3000
    at Server.setupListenHandle [as _listen2] (node:net:1817:16)
  code: 'EADDRINUSE',
  port: 3000
}`, nil, 0, 3000, false},
		{"Flask", "Address already in use\nPort 5000 is in use by another program.\n", nil, 0, 5000, false},
		{"Go", "listen tcp :8080: bind: address already in use\n", nil, 0, 8080, false},
		{"Spring", "Web server failed to start. Port 8080 was already in use.\n", nil, 0, 8080, false},
		{"gunicorn", "[2026-12-24 12:00:00 +0000] [77] [ERROR] Connection in use: ('127.0.0.1', 8000)\n",
			nil, 0, 8000, false},
		{"python -m http.server", "OSError: [Errno 98] Address already in use\n",
			[]string{"python3", "-m", "http.server", "8000"}, 0, 8000, false},
		{"Django", "Error: That port is already in use.\n", []string{"python3", "manage.py", "runserver"}, 8000, 8000, false},
		{"Express 5", "Example app listening on port 3000\n", nil, 0, 3000, true},
		{"one that listened before it failed", "Example app listening on port 3000\n", nil, 0, 0, false},
		{"one whose debugger has no port",
			"Starting inspector on 127.0.0.1:8080 failed: address already in use\nno such module\n", nil, 0, 0, false},
		{"one that fails otherwise", "cannot open 3000 files\n", nil, 3000, 0, false},
	} {
		busy := func(port int) bool { return port == 3000 || port == 5000 || port == 8000 || port == 8080 }
		if got := contestedPort("begins\n"+c.printed, c.noFailure, c.command, c.previous, busy); got != c.want {
			t.Errorf("%s: %d, want %d", c.program, got, c.want)
		}
	}
}
