package replicas

import (
	"net/netip"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/sockowner"
)

// selectSocket decides which of a process's listening sockets receives calls. envPort is the port passed in
// $PORT, and annotationPort the one in SlimFaas/Port. A port that is not known in advance is a candidate only
// after socketStabilityDelay. An HTTP response must then confirm it, unless health checks have their own port
// or tcpFallbackDelay has passed.
func TestSelectSocket(t *testing.T) {
	t.Parallel()
	startedAt := time.Unix(0, 0)
	sockets := func(all ...int) (own []sockowner.Socket) {
		for i, port := range all {
			own = append(own, sockowner.Socket{ID: uint64(i), IP: netip.IPv6Loopback(), Port: port})
		}
		return own
	}
	for _, c := range []struct {
		name          string
		selector      portSelector
		ownSockets    []sockowner.Socket
		elapsed       time.Duration // since the sockets were first seen
		wantPort      int
		wantConfirmed bool
	}{
		{"no sockets", portSelector{envPort: 5010}, nil, time.Minute, 0, false},
		{"the port in $PORT", portSelector{envPort: 5010}, sockets(3000, 5010), 0, 5010, true},
		{"the annotation's port wins", portSelector{envPort: 5010, annotationPort: 3000}, sockets(5010, 3000), 0, 3000, true},
		{"the annotation's port is not open", portSelector{envPort: 5010, annotationPort: 3000}, sockets(5010),
			time.Minute, 0, false},
		{"the port of the last start", portSelector{envPort: 5010, portAtLastStart: 3000}, sockets(9229, 3000),
			0, 3000, true},
		{"another port, just opened", portSelector{envPort: 5010}, sockets(3000), socketStabilityDelay / 2, 0, false},
		{"another port, open for a while", portSelector{envPort: 5010}, sockets(3000), socketStabilityDelay, 3000, false},
		{"two other ports: the first is probed first", portSelector{envPort: 5010}, sockets(3000, 3001), socketStabilityDelay,
			3000, false},
		{"two other ports: the second is probed next", portSelector{envPort: 5010, candidateIndex: 1}, sockets(3000, 3001),
			socketStabilityDelay,
			3001, false},
		{"neither port has responded", portSelector{envPort: 5010, candidateIndex: 3}, sockets(3000, 3001),
			tcpFallbackDelay + 1, 3000, true},
		{"the first probe took all the time", portSelector{envPort: 5010, candidateIndex: 1}, sockets(3000, 3001),
			tcpFallbackDelay + 1, 3001, false},
		{"no port has been probed yet", portSelector{envPort: 5010}, sockets(3000, 3001), tcpFallbackDelay + 1, 3000, false},
		{"the health port is skipped", portSelector{envPort: 5010, healthPort: 3000}, sockets(3000, 3001),
			socketStabilityDelay, 3001, true},
		{"the health port is the only port", portSelector{envPort: 5010, healthPort: 3000}, sockets(3000),
			socketStabilityDelay, 3000, true},
	} {
		// The first call only records when the sockets were first seen. The candidate to probe is restored
		// after it.
		candidateIndex := c.selector.candidateIndex
		c.selector.selectSocket(startedAt, c.ownSockets)
		c.selector.candidateIndex = candidateIndex
		if got := c.selector.selectSocket(startedAt.Add(c.elapsed), c.ownSockets); got.socket.Port != c.wantPort ||
			got.isConfirmed != c.wantConfirmed {
			t.Errorf("%s: %+v, want port %d, sure %v", c.name, got, c.wantPort, c.wantConfirmed)
		}
	}
}

// inferConflictingPort finds, from a failed program's output, the port that it could not bind; 0 means none.
// failedSilently means that the program neither listened nor exited with an error status.
func TestInferConflictingPort(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		program, output       string
		command               []string
		portAtLastStart, want int
		failedSilently        bool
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
		{"a crash after listening", "Example app listening on port 3000\n", nil, 0, 0, false},
		{"only the debugger's port is taken",
			"Starting inspector on 127.0.0.1:8080 failed: address already in use\nno such module\n", nil, 0, 0, false},
		{"an unrelated failure", "cannot open 3000 files\n", nil, 3000, 0, false},
	} {
		isBusy := func(port int) bool { return port == 3000 || port == 5000 || port == 8000 || port == 8080 }
		if got := inferConflictingPort("begins\n"+c.output, c.failedSilently, c.command, c.portAtLastStart,
			isBusy); got != c.want {
			t.Errorf("%s: %d, want %d", c.program, got, c.want)
		}
	}
}
