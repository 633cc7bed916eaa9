package cluster

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// BusLinks is a set of proxies between the edges and scalers and the NATS bus. It can disconnect the bus, and
// it can drop, duplicate and reorder published messages. The queue nodes use in-process clients, so their
// messages pass a proxy only on the way to a subscriber.
type BusLinks struct {
	listeners []net.Listener // one per queue node, in order
	ctx       context.Context
	cancel    context.CancelFunc
	wg        sync.WaitGroup

	// Lost, Doubled and Reordered count the messages that were dropped, duplicated, and delayed until after
	// the next message.
	Lost, Doubled, Reordered atomic.Int64

	mu      sync.Mutex // guards the fields below
	cluster *Cluster
	cut     bool
	pairs   map[net.Conn]net.Conn
	faults  MessageFaults
}

// MessageFaults gives the probability, from 0 to 1, that a message is dropped, duplicated or reordered. The
// zero value injects no faults.
type MessageFaults struct{ Lose, Double, Reorder float64 }

// NewBusLinks starts one proxy for the bus of each of the nodes queue-0 to queue-(nodes-1). Pass the result
// of Prelude to the cluster's edge and scaler, and call Attach before running the cluster.
func NewBusLinks(t testing.TB, nodes int) *BusLinks {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	b := &BusLinks{ctx: ctx, cancel: cancel, pairs: map[net.Conn]net.Conn{}}
	for i := range nodes {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatalf("listening in front of the bus: %v", err)
		}
		b.listeners = append(b.listeners, l)
		b.wg.Go(func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				b.wg.Go(func() { b.proxyConn(conn, fmt.Sprintf("queue-%d", i)) })
			}
		})
	}
	t.Cleanup(func() {
		b.cancel()
		for _, l := range b.listeners {
			_ = l.Close()
		}
		b.Cut()
		b.wg.Wait()
	})
	return b
}

// Prelude returns a shell prelude that points a program at the proxies. prefix is the prefix of the program's
// environment variables: EDGE or SCALER.
func (b *BusLinks) Prelude(prefix string) string {
	urls := make([]string, 0, len(b.listeners))
	for _, l := range b.listeners {
		urls = append(urls, "nats://"+l.Addr().String())
	}
	return fmt.Sprintf("%s_BUS_URLS=%s; export %s_BUS_URLS", prefix, strings.Join(urls, ","), prefix)
}

// Attach sets the cluster whose bus the proxies forward to. Call it before the cluster runs.
func (b *BusLinks) Attach(c *Cluster) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cluster = c
}

// Cut closes all connections and rejects new ones until Heal is called.
func (b *BusLinks) Cut() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cut = true
	for client, server := range b.pairs {
		_, _ = client.Close(), server.Close()
	}
}

// Heal accepts connections again after Cut.
func (b *BusLinks) Heal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cut = false
}

// InjectFaults applies h to all messages from now on.
func (b *BusLinks) InjectFaults(h MessageFaults) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults = h
}

func (b *BusLinks) proxyConn(client net.Conn, node string) {
	defer client.Close()
	b.mu.Lock()
	c, cut := b.cluster, b.cut
	b.mu.Unlock()
	if c == nil || cut {
		return
	}
	server, err := (&net.Dialer{Timeout: time.Second}).DialContext(b.ctx, "tcp",
		fmt.Sprintf("127.0.0.1:%d", c.Ports()[node]["bus"]))
	if err != nil {
		return
	}
	defer server.Close()
	b.mu.Lock()
	b.pairs[client] = server
	cut = b.cut
	b.mu.Unlock()
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.pairs, client)
	}()
	if cut {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { b.relayMessages(server, client); _ = server.Close() })
	wg.Go(func() { b.relayMessages(client, server); _ = client.Close() })
	wg.Wait()
}

// relayMessages copies the NATS protocol in one direction. Faults are applied to SlimFaas messages only: PUB
// from clients and MSG from servers.
func (b *BusLinks) relayMessages(to io.Writer, from io.Reader) {
	lines := bufio.NewReaderSize(from, 64<<10)
	var held []byte
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		fields := strings.Fields(string(line))
		if len(fields) < 3 || fields[0] != "PUB" && fields[0] != "MSG" {
			if _, err := to.Write(line); err != nil {
				return
			}
			continue
		}
		size, err := strconv.Atoi(fields[len(fields)-1])
		if err != nil {
			return
		}
		message := append(line, make([]byte, size+2)...)
		if _, err := io.ReadFull(lines, message[len(message)-size-2:]); err != nil {
			return
		}
		out := [][]byte{message}
		if strings.HasPrefix(fields[1], "slimfaas.") {
			out = b.applyFaults(message, &held)
		}
		for _, m := range out {
			if _, err := to.Write(m); err != nil {
				return
			}
		}
	}
}

// applyFaults returns the messages to send in place of message. held stores a message that is being delayed
// until after the next one.
func (b *BusLinks) applyFaults(message []byte, held *[]byte) (out [][]byte) {
	b.mu.Lock()
	h := b.faults
	b.mu.Unlock()
	before := *held
	*held = nil
	switch p := rand.Float64(); {
	case p < h.Lose:
		b.Lost.Add(1)
	case p < h.Lose+h.Double:
		b.Doubled.Add(1)
		out = append(out, message, message)
	case p < h.Lose+h.Double+h.Reorder && before == nil:
		b.Reordered.Add(1)
		*held = message
	default:
		out = append(out, message)
	}
	if before != nil {
		out = append(out, before)
	}
	return out
}
