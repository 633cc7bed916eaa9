package replicas

import (
	"net/netip"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
)

func TestOfSeveralPortsTheRightOneIsCalled(t *testing.T) {
	t.Parallel()
	begin := time.Unix(0, 0)
	sockets := func(all ...int) (own []ports.Socket) {
		for i, port := range all {
			own = append(own, ports.Socket{ID: uint64(i), IP: netip.IPv6Loopback(), Port: port})
		}
		return own
	}
	for _, c := range []struct {
		name  string
		site  site
		own   []ports.Socket
		after time.Duration // since it was seen first
		port  int
		sure  bool
	}{
		{"it listens nowhere", site{given: 5010}, nil, time.Minute, 0, false},
		{"where it was told to", site{given: 5010}, sockets(3000, 5010), 0, 5010, true},
		{"somebody has said another", site{given: 5010, said: 3000}, sockets(5010, 3000), 0, 3000, true},
		{"somebody has said one that is not there", site{given: 5010, said: 3000}, sockets(5010), time.Minute, 0, false},
		{"elsewhere, as at the last start", site{given: 5010, before: 3000}, sockets(9229, 3000), 0, 3000, true},
		{"elsewhere, and it may go on", site{given: 5010}, sockets(3000), settles / 2, 0, false},
		{"elsewhere", site{given: 5010}, sockets(3000), settles, 3000, false},
		{"elsewhere twice: the first is asked first", site{given: 5010}, sockets(3000, 3001), settles, 3000, false},
		{"and then the second", site{given: 5010, turn: 1}, sockets(3000, 3001), settles, 3001, false},
		{"none of them has answered", site{given: 5010, turn: 1}, sockets(3000, 3001), pathless + 1, 3000, true},
		{"one is for its health", site{given: 5010, health: 3000}, sockets(3000, 3001), settles, 3001, true},
		{"the only one is for its health, too", site{given: 5010, health: 3000}, sockets(3000), settles, 3000, true},
	} {
		turn := c.site.turn
		c.site.find(begin, c.own)
		c.site.turn = turn
		if got := c.site.find(begin.Add(c.after), c.own); got.at.Port != c.port || got.sure != c.sure {
			t.Errorf("%s: %+v, want port %d, sure %v", c.name, got, c.port, c.sure)
		}
	}
}

func TestThePortThatAProgramWantedIsFound(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		program, printed string
		command          []string
		before, want     int
		quiet            bool
	}{
		{"node", `Error: listen EADDRINUSE: address already in use :::3000
    at Server.setupListenHandle [as _listen2] (node:net:1817:16)
  code: 'EADDRINUSE',
  port: 3000
}`, nil, 0, 3000, false},
		{"Flask", "Address already in use\nPort 5000 is in use by another program.\n", nil, 0, 5000, false},
		{"Go", "listen tcp :8080: bind: address already in use\n", nil, 0, 8080, false},
		{"Spring", "Web server failed to start. Port 8080 was already in use.\n", nil, 0, 8080, false},
		{"gunicorn", "[2026-12-24 12:00:00 +0000] [77] [ERROR] Connection in use: ('127.0.0.1', 8000)\n", nil, 0, 8000, false},
		{"python -m http.server", "OSError: [Errno 98] Address already in use\n", []string{"python3", "-m", "http.server", "8000"}, 0, 8000, false},
		{"Django", "Error: That port is already in use.\n", []string{"python3", "manage.py", "runserver"}, 8000, 8000, false},
		{"Express 5", "Example app listening on port 3000\n", nil, 0, 3000, true},
		{"one that listened before it failed", "Example app listening on port 3000\n", nil, 0, 0, false},
		{"one whose debugger has no port", "Starting inspector on 127.0.0.1:8080 failed: address already in use\nno such module\n", nil, 0, 0, false},
		{"one that fails otherwise", "cannot open 3000 files\n", nil, 3000, 0, false},
	} {
		busy := func(port int) bool { return port == 3000 || port == 5000 || port == 8000 || port == 8080 }
		if got := wanted("begins\n"+c.printed, c.quiet, c.command, c.before, busy); got != c.want {
			t.Errorf("%s: %d, want %d", c.program, got, c.want)
		}
	}
}
