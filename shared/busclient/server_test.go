package busclient

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/shared/util/socket"
)

// fakeServer implements the part of the NATS protocol that this package uses. The real embedded server is in
// the queue module, which this module cannot import, and is tested with this package there.
type fakeServer struct {
	addr string

	mu       sync.Mutex // guards the fields below
	listener net.Listener
	clients  map[*clientConn]bool
	wg       sync.WaitGroup
}

// clientConn is the fake server's side of one client connection.
type clientConn struct {
	conn                     net.Conn
	mu                       sync.Mutex // guards writes to conn, and the map below
	subjectsBySubscriptionID map[string]string
}

func startServer(t *testing.T) *fakeServer {
	t.Helper()
	s := &fakeServer{addr: "127.0.0.1:0", clients: map[*clientConn]bool{}}
	s.start(t)
	t.Cleanup(s.stop)
	return s
}

// start listens on s.addr, so a server that is restarted after stop keeps its address.
func (s *fakeServer) start(t *testing.T) {
	t.Helper()
	l, err := socket.Listen(t.Context(), s.addr)
	if err != nil {
		t.Fatal(err)
	}
	s.mu.Lock()
	s.listener, s.addr = l, l.Addr().String()
	s.mu.Unlock()
	s.wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			c := &clientConn{conn: conn, subjectsBySubscriptionID: map[string]string{}}
			s.mu.Lock()
			s.clients[c] = true
			s.mu.Unlock()
			s.wg.Go(func() { s.serve(c) })
		}
	})
}

// stop closes the listener and all client connections.
func (s *fakeServer) stop() {
	s.mu.Lock()
	s.listener.Close()
	for c := range s.clients {
		c.conn.Close()
	}
	s.mu.Unlock()
	s.wg.Wait()
}

func (c *clientConn) write(format string, a ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(c.conn, format, a...)
}

func (c *clientConn) matchingSubscriptions(subject string) (subscriptionIDs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for sid, pattern := range c.subjectsBySubscriptionID {
		prefix, _ := strings.CutSuffix(pattern, "*")
		if pattern == subject || (prefix != pattern && strings.HasPrefix(subject, prefix)) {
			subscriptionIDs = append(subscriptionIDs, sid)
		}
	}
	return subscriptionIDs
}

func (s *fakeServer) serve(c *clientConn) {
	defer func() {
		c.conn.Close()
		s.mu.Lock()
		delete(s.clients, c)
		s.mu.Unlock()
	}()
	c.write("INFO {\"server_id\":\"test\",\"version\":\"2.15.2\",\"proto\":1,\"headers\":true,\"max_payload\":1048576}\r\n")
	in := bufio.NewReader(c.conn)
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		args := strings.Fields(line)
		if len(args) == 0 {
			continue
		}
		switch strings.ToUpper(args[0]) {
		case "PING":
			c.write("PONG\r\n")
		case "SUB":
			c.mu.Lock()
			c.subjectsBySubscriptionID[args[len(args)-1]] = args[1]
			c.mu.Unlock()
		case "UNSUB":
			c.mu.Lock()
			delete(c.subjectsBySubscriptionID, args[1])
			c.mu.Unlock()
		case "PUB":
			size, _ := strconv.Atoi(args[len(args)-1])
			body := make([]byte, size+2)
			if _, err := io.ReadFull(in, body); err != nil {
				return
			}
			reply := ""
			if len(args) == 4 {
				reply = args[2]
			}
			s.deliverToSubscribers(c, args[1], reply, body[:size])
		}
	}
}

// deliverToSubscribers sends a message to every matching subscription. If a request has no subscriber, its
// sender gets the "no responders" status, 503.
func (s *fakeServer) deliverToSubscribers(sender *clientConn, subject, reply string, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delivered := false
	for c := range s.clients {
		for _, sid := range c.matchingSubscriptions(subject) {
			delivered = true
			c.write("MSG %s %s %s %d\r\n%s\r\n", subject, sid, reply, len(body), body)
		}
	}
	if !delivered && reply != "" {
		for _, sid := range sender.matchingSubscriptions(reply) {
			sender.write("HMSG %s %s 16 16\r\nNATS/1.0 503\r\n\r\n\r\n", reply, sid)
		}
	}
}
