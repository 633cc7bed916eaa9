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

// BusLinks is a set of fault-injecting TCP proxies in front of the bus, the NATS servers embedded in the queue nodes.
// The edges and scalers connect to the bus through them. BusLinks can disconnect those clients, and it can drop,
// duplicate and reorder published messages. The queue nodes publish in-process, so their messages pass a proxy only on
// the way to a subscriber.
type BusLinks struct {
	listeners []net.Listener // one per queue node, in order
	ctx       context.Context
	cancel    context.CancelFunc
	wg        sync.WaitGroup

	// Lost, Doubled and Reordered count the messages that were dropped, duplicated, and delayed until after
	// the next message.
	Lost, Doubled, Reordered atomic.Int64

	mu                 sync.Mutex // guards the fields below
	cluster            *Cluster
	isCut              bool
	serverConnByClient map[net.Conn]net.Conn
	faults             MessageFaults
}

// MessageFaults gives the probability, from 0 to 1, that a message is dropped, duplicated or reordered. The
// zero value injects no faults.
type MessageFaults struct{ Lose, Double, Reorder float64 }

// NewBusLinks starts one proxy for the NATS server of each queue node. To route the edges and scalers through
// the proxies, put the scripts that Prelude returns in Options.Prelude under "edge" and "scaler", and call
// Attach before running the cluster.
func NewBusLinks(t testing.TB, nodeCount int) *BusLinks {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	b := &BusLinks{ctx: ctx, cancel: cancel, serverConnByClient: map[net.Conn]net.Conn{}}
	for i := range nodeCount {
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

// Prelude returns a pre-exec script: shell code that runs just before a program starts. It replaces the
// program's bus URLs with those of the proxies. envPrefix is the prefix of the program's environment
// variables: EDGE or SCALER.
func (b *BusLinks) Prelude(envPrefix string) string {
	urls := make([]string, 0, len(b.listeners))
	for _, l := range b.listeners {
		urls = append(urls, "nats://"+l.Addr().String())
	}
	return fmt.Sprintf("%s_BUS_URLS=%s; export %s_BUS_URLS", envPrefix, strings.Join(urls, ","), envPrefix)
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
	b.isCut = true
	for client, server := range b.serverConnByClient {
		_, _ = client.Close(), server.Close()
	}
}

// Heal accepts connections again after Cut.
func (b *BusLinks) Heal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isCut = false
}

// InjectFaults applies faults to all messages from now on.
func (b *BusLinks) InjectFaults(faults MessageFaults) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults = faults
}

func (b *BusLinks) proxyConn(client net.Conn, nodeName string) {
	defer client.Close()
	b.mu.Lock()
	c, isCut := b.cluster, b.isCut
	b.mu.Unlock()
	if c == nil || isCut {
		return
	}
	server, err := (&net.Dialer{Timeout: time.Second}).DialContext(b.ctx, "tcp",
		fmt.Sprintf("127.0.0.1:%d", c.Ports()[nodeName]["bus"]))
	if err != nil {
		return
	}
	defer server.Close()
	b.mu.Lock()
	b.serverConnByClient[client] = server
	isCut = b.isCut
	b.mu.Unlock()
	defer func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.serverConnByClient, client)
	}()
	if isCut {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { b.relayMessages(server, client); _ = server.Close() })
	wg.Go(func() { b.relayMessages(client, server); _ = client.Close() })
	wg.Wait()
}

// relayMessages copies the NATS protocol in one direction. Faults are applied to SlimFaas messages only: PUB
// from clients and MSG from servers.
func (b *BusLinks) relayMessages(dst io.Writer, src io.Reader) {
	reader := bufio.NewReaderSize(src, 64<<10)
	var delayedMessage []byte
	for {
		line, err := reader.ReadBytes('\n')
		if err != nil {
			return
		}
		fields := strings.Fields(string(line))
		if len(fields) < 3 || fields[0] != "PUB" && fields[0] != "MSG" {
			if _, err := dst.Write(line); err != nil {
				return
			}
			continue
		}
		payloadSize, err := strconv.Atoi(fields[len(fields)-1])
		if err != nil {
			return
		}
		message := append(line, make([]byte, payloadSize+2)...)
		if _, err := io.ReadFull(reader, message[len(message)-payloadSize-2:]); err != nil {
			return
		}
		messagesToSend := [][]byte{message}
		if strings.HasPrefix(fields[1], "slimfaas.") {
			messagesToSend = b.applyFaults(message, &delayedMessage)
		}
		for _, m := range messagesToSend {
			if _, err := dst.Write(m); err != nil {
				return
			}
		}
	}
}

// applyFaults returns the messages to send in place of message. To reorder a message, it stores it in
// delayedMessage and sends it after the next one.
func (b *BusLinks) applyFaults(message []byte, delayedMessage *[]byte) (messagesToSend [][]byte) {
	b.mu.Lock()
	faults := b.faults
	b.mu.Unlock()
	previouslyDelayed := *delayedMessage
	*delayedMessage = nil
	switch p := rand.Float64(); {
	case p < faults.Lose:
		b.Lost.Add(1)
	case p < faults.Lose+faults.Double:
		b.Doubled.Add(1)
		messagesToSend = append(messagesToSend, message, message)
	case p < faults.Lose+faults.Double+faults.Reorder && previouslyDelayed == nil:
		b.Reordered.Add(1)
		*delayedMessage = message
	default:
		messagesToSend = append(messagesToSend, message)
	}
	if previouslyDelayed != nil {
		messagesToSend = append(messagesToSend, previouslyDelayed)
	}
	return messagesToSend
}
