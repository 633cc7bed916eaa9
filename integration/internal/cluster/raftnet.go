package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// RaftNet simulates network partitions between queue nodes. It is a set of proxies in front of the nodes'
// Raft listeners, and it can cut either direction between any two nodes.
//
// A cut behaves like packet loss: connections stay open, the bytes that TCP would retransmit arrive after
// Heal, and no new connection is established while either direction is cut.
//
// RaftNet does not need root. It identifies the dialing node by looking up which process owns the other end of the
// connection.
type RaftNet struct {
	t         testing.TB
	listeners map[string]net.Listener // by target node
	ctx       context.Context
	cancel    context.CancelFunc
	wg        sync.WaitGroup

	mu            sync.Mutex         // guards the fields below
	cluster       *Cluster           // nil until Attach
	cutDirections map[[2]string]bool // keyed by {from, to}
	cutsChanged   chan struct{}      // closed and replaced when cuts change
}

// NewRaftNet starts one proxy for each queue node. To route Raft traffic through the proxies, put the script
// that Prelude returns in Options.Prelude["queue"], and call Attach before running the cluster.
func NewRaftNet(t testing.TB, nodeCount int) *RaftNet {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &RaftNet{
		t:             t,
		listeners:     map[string]net.Listener{},
		ctx:           ctx,
		cancel:        cancel,
		cutDirections: map[[2]string]bool{},
		cutsChanged:   make(chan struct{}),
	}
	for i := range nodeCount {
		name := fmt.Sprintf("queue-%d", i)
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatalf("listening in front of %s: %v", name, err)
		}
		r.listeners[name] = l
		r.wg.Go(func() { r.acceptLoop(name, l) })
	}
	t.Cleanup(func() {
		r.cancel()
		for _, l := range r.listeners {
			_ = l.Close()
		}
		r.wg.Wait()
	})
	return r
}

// Prelude returns a pre-exec script: shell code that runs just before a queue node starts. It replaces every
// member's Raft address with that of the member's proxy. The address on which the node itself listens is
// unchanged.
func (r *RaftNet) Prelude() string {
	var expressions []string
	for name, l := range r.listeners {
		_, port, _ := net.SplitHostPort(l.Addr().String())
		expressions = append(expressions, fmt.Sprintf(`s/%s=127.0.0.1:[0-9]*:/%s=127.0.0.1:%s:/`, name, name, port))
	}
	return RewriteEnv("QUEUE_MEMBERS", expressions...)
}

// Attach sets the cluster whose nodes the proxies forward to. Call it before the cluster runs.
func (r *RaftNet) Attach(c *Cluster) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cluster = c
}

// Cut blocks traffic from one node to another. The opposite direction stays open.
func (r *RaftNet) Cut(from, to string) {
	r.updateCuts(func() { r.cutDirections[[2]string{from, to}] = true })
}

// Isolate blocks traffic between node and all other nodes, in both directions.
func (r *RaftNet) Isolate(node string) {
	r.updateCuts(func() {
		for other := range r.listeners {
			if other != node {
				r.cutDirections[[2]string{node, other}], r.cutDirections[[2]string{other, node}] = true, true
			}
		}
	})
}

// Heal removes all cuts.
func (r *RaftNet) Heal() { r.updateCuts(func() { clear(r.cutDirections) }) }

func (r *RaftNet) updateCuts(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	close(r.cutsChanged)
	r.cutsChanged = make(chan struct{})
}

// isCut reports whether any of the directions is cut. changed is closed when the cuts change.
func (r *RaftNet) isCut(directions ...[2]string) (isCut bool, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, direction := range directions {
		isCut = isCut || r.cutDirections[direction]
	}
	return isCut, r.cutsChanged
}

// waitUntilConnected blocks until none of the directions is cut. It returns false if the RaftNet has been
// shut down.
func (r *RaftNet) waitUntilConnected(directions ...[2]string) bool {
	for {
		isCut, changed := r.isCut(directions...)
		if !isCut {
			return r.ctx.Err() == nil
		}
		select {
		case <-changed:
		case <-r.ctx.Done():
			return false
		}
	}
}

func (r *RaftNet) acceptLoop(targetNode string, l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		r.wg.Go(func() { r.proxyConn(conn, targetNode) })
	}
}

func (r *RaftNet) proxyConn(conn net.Conn, targetNode string) {
	defer conn.Close()
	r.mu.Lock()
	c := r.cluster
	r.mu.Unlock()
	if c == nil {
		return
	}
	sourceNode, err := findDialingNode(c, conn)
	if err != nil {
		return // the dialer has already closed the connection
	}
	outbound, inbound := [2]string{sourceNode, targetNode}, [2]string{targetNode, sourceNode}
	if isCut, _ := r.isCut(outbound, inbound); isCut {
		r.waitUntilConnected(outbound, inbound)
		return // simulate a lost handshake, so the node dials again
	}
	target, err := (&net.Dialer{}).DialContext(r.ctx, "tcp",
		fmt.Sprintf("127.0.0.1:%d", c.Ports()[targetNode]["raft"]))
	if err != nil {
		return
	}
	defer target.Close()
	defer context.AfterFunc(r.ctx, func() { _, _ = conn.Close(), target.Close() })()
	var wg sync.WaitGroup
	wg.Go(func() { r.relayBytes(target, conn, outbound) })
	wg.Go(func() { r.relayBytes(conn, target, inbound) })
	wg.Wait()
}

// relayBytes copies in one direction until the source is closed. During a cut it also holds back bytes that
// it has already read.
func (r *RaftNet) relayBytes(dst, src net.Conn, direction [2]string) {
	buffer := make([]byte, 64<<10)
	for {
		n, err := src.Read(buffer)
		if !r.waitUntilConnected(direction) {
			return
		}
		if n > 0 {
			if _, err := dst.Write(buffer[:n]); err != nil {
				_ = src.Close()
				return
			}
		}
		if err != nil {
			_ = dst.Close()
			return
		}
	}
}

// findDialingNode returns the name of the queue node that owns the other end of a loopback connection.
func findDialingNode(c *Cluster, conn net.Conn) (string, error) {
	dialerAddr, ok := conn.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return "", errors.New("not TCP")
	}
	proxyAddr, ok := conn.LocalAddr().(*net.TCPAddr)
	if !ok {
		return "", errors.New("not TCP")
	}
	inode, err := socketInode(dialerAddr, proxyAddr)
	if err != nil {
		return "", err
	}
	socketLink := fmt.Sprintf("socket:[%d]", inode)
	for _, name := range c.Queues() {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", c.PID(name)))
		for _, fdPath := range files {
			if linkTarget, err := os.Readlink(fdPath); err == nil && linkTarget == socketLink {
				return name, nil
			}
		}
	}
	return "", fmt.Errorf("no queue node owns %s", socketLink)
}
