package raftnode

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/program/gctuning"
)

// nodeProcessEnv makes the test binary run as a node. Its value is a JSON-encoded processConfig.
const nodeProcessEnv = "RAFTNODE_TEST_PROCESS"

type processConfig struct {
	Name             string
	Members          []Member
	Dir              string
	ControlAddress   string // where the node serves the control protocol; see runNodeProcess
	UseDefaultLimits bool   // use the production log limits instead of small ones
	// SnapshotEntries is the number of log entries that triggers a snapshot. It defaults to 500 unless
	// UseDefaultLimits is set. PayloadBytes is the size of each proposed payload and defaults to 7.
	SnapshotEntries int
	PayloadBytes    int
}

func TestMain(m *testing.M) {
	if config := os.Getenv(nodeProcessEnv); config != "" {
		defer gctuning.EnsureHeadroomForBuffers()() // tunes the garbage collector as the queue's main function does
		if err := runNodeProcess(config); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	if plan := os.Getenv(reclaimProcessEnv); plan != "" {
		fmt.Fprintln(os.Stderr, reclaimUntilKilled(plan))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// runNodeProcess runs one node until its standard input is closed, as happens when the test exits.
//
// The test sends it one-line commands over TCP. The commands and their one-line responses are:
//
//	propose ID  ok (call ID is queued), none (never reached Raft) or unknown (may be committed)
//	read ID     yes (call ID exists), no, or none (the linearizable read failed)
//	leading     yes or no
//	hash        hash of the payloads and the state
//	ids         IDs of all unfinished calls, separated by spaces
//	fill N      ok, after queuing N calls of 1 KiB
//	state       applied index, state hash and number of calls
//	payloads    ok, after reading a sample of the payloads
//	restored    number of snapshots installed
func runNodeProcess(encoded string) error {
	var config processConfig
	if err := json.Unmarshal([]byte(encoded), &config); err != nil {
		return err
	}
	nodeConfig := Config{
		Name:               config.Name,
		Members:            config.Members,
		Dir:                config.Dir,
		Log:                processLog(),
		SnapshotEntries:    500,
		TrailingBytes:      64 << 10,
		MaxPayloadLogBytes: 256 << 10,
	}
	if config.UseDefaultLimits {
		nodeConfig.SnapshotEntries = 0
		nodeConfig.TrailingBytes = 0
		nodeConfig.MaxPayloadLogBytes = 0
	}
	nodeConfig.SnapshotEntries = cmp.Or(config.SnapshotEntries, nodeConfig.SnapshotEntries)
	for _, m := range config.Members {
		if m.Name == config.Name {
			nodeConfig.ListenAddress = m.RaftAddress
		}
	}
	n, err := Open(nodeConfig)
	if err != nil {
		return err
	}
	payload := []byte("payload")
	if config.PayloadBytes > 0 {
		payload = bytes.Repeat([]byte{'x'}, config.PayloadBytes)
	}
	var snapshotsInstalled atomic.Uint64
	n.OnChange(func(_ uint64, changes []fsm.Change) {
		// Nil changes mean that a snapshot has replaced the whole state.
		if changes == nil {
			snapshotsInstalled.Add(1)
		}
	})
	listener, err := net.Listen("tcp", config.ControlAddress)
	if err != nil {
		return err
	}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go serveControl(&controlledNode{n, payload, &snapshotsInstalled}, conn)
		}
	}()
	stdinClosed := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(stdinClosed)
	}()
	select {
	case <-stdinClosed:
		return nil // exit without stopping the node, like a crash
	case err := <-n.FatalError():
		return err
	}
}

// controlledNode is a node with the payload that it proposes and a count of the snapshots it has installed.
type controlledNode struct {
	*Node
	payload            []byte
	snapshotsInstalled *atomic.Uint64
}

func serveControl(n *controlledNode, conn net.Conn) {
	defer func() { _ = conn.Close() }()
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		verb, arg, _ := strings.Cut(lines.Text(), " ")
		id, _ := strconv.ParseUint(arg, 10, 64)
		if _, err := fmt.Fprintln(conn, handleControlCommand(n, verb, id)); err != nil {
			return
		}
	}
}

// handleControlCommand runs one command of the protocol that runNodeProcess describes, and returns the
// response. id is the command's argument: a call ID, or the number of calls for "fill".
func handleControlCommand(n *controlledNode, verb string, id uint64) string {
	yesNo := map[bool]string{true: "yes", false: "no"}
	switch verb {
	case "propose":
		_, _, err := n.Propose(context.Background(), acceptCallCommands(id, n.payload))
		switch {
		case err == nil:
			return "ok"
		case isNotSubmitted(err):
			return "none"
		default:
			return "unknown"
		}
	case "read":
		if err := n.ReadBarrier(context.Background()); err != nil {
			return "none"
		}
		found := false
		n.View(func(m *fsm.Machine) { _, found = m.Call(callID(id)) })
		return yesNo[found]
	case "leading":
		return yesNo[n.IsServingAsLeader()]
	case "hash":
		var hash uint64
		n.View(func(m *fsm.Machine) { hash = m.Hash() })
		sum, err := payloadChecksum(n.Node)
		if err != nil {
			return err.Error()
		}
		return strconv.FormatUint(sum, 10) + "-" + strconv.FormatUint(hash, 10)
	case "ids":
		var out strings.Builder
		n.View(func(m *fsm.Machine) {
			for c := range m.UnfinishedCalls() {
				fmt.Fprintf(&out, "%d ", binary.BigEndian.Uint64(c.ID[8:]))
			}
		})
		return out.String()
	case "restored":
		return strconv.FormatUint(n.snapshotsInstalled.Load(), 10)
	}
	return handleBacklogCommand(n.Node, verb, id)
}

// payloadChecksum returns a checksum of the payloads of all unfinished calls, for comparison between nodes.
func payloadChecksum(n *Node) (sum uint64, err error) {
	var seqs []uint64
	n.View(func(m *fsm.Machine) {
		for c := range m.UnfinishedCalls() {
			seqs = append(seqs, c.Seq)
		}
	})
	for _, seq := range seqs {
		payload, err := n.Payload(seq)
		// A missing payload is not an error: it may have been deleted since the calls were listed.
		if err != nil && !errors.Is(err, statestore.ErrNotFound) {
			return 0, err
		}
		// Multiplying by the sequence number makes the sum depend on which call has which payload. The factor
		// is made odd, because multiplication by an odd number is reversible even if it overflows.
		sum += uint64(crc32.ChecksumIEEE(payload)) * (seq | 1)
	}
	return sum, nil
}

// nodeProcess is the test's handle on a node that runs in a child process.
type nodeProcess struct {
	t       *testing.T
	config  processConfig
	command *exec.Cmd
	stdin   io.Closer
}

func (p *nodeProcess) start() {
	p.t.Helper()
	encoded, err := json.Marshal(p.config)
	if err != nil {
		p.t.Fatal(err)
	}
	p.command = exec.Command(os.Args[0])
	p.command.Env = append(os.Environ(), nodeProcessEnv+"="+string(encoded))
	p.command.Stderr = os.Stderr
	if p.stdin, err = p.command.StdinPipe(); err != nil {
		p.t.Fatal(err)
	}
	if err := p.command.Start(); err != nil {
		p.t.Fatal(err)
	}
}

func (p *nodeProcess) kill() {
	_ = p.command.Process.Kill()
	_ = p.command.Wait()
	_ = p.stdin.Close()
}

// request sends one control command on a new connection. sent is false if the node cannot have received it.
func (p *nodeProcess) request(line string, timeout time.Duration) (resp string, sent bool, err error) {
	conn, err := net.DialTimeout("tcp", p.config.ControlAddress, timeout)
	if err != nil {
		return "", false, err
	}
	defer func() { _ = conn.Close() }()
	return roundTrip(conn, line, timeout)
}

func roundTrip(conn net.Conn, line string, timeout time.Duration) (resp string, sent bool, err error) {
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return "", false, err
	}
	if _, err := io.WriteString(conn, line+"\n"); err != nil {
		return "", true, err
	}
	resp, err = bufio.NewReader(conn).ReadString('\n')
	if err == nil && resp == "\n" && line != "ids" {
		err = errors.New("empty response")
	}
	return strings.TrimSpace(resp), true, err
}

// processLog logs to standard error if TEST_LOG is set, and discards everything otherwise.
func processLog() *slog.Logger {
	if os.Getenv("TEST_LOG") != "" {
		return verboseLog()
	}
	return slog.New(slog.DiscardHandler)
}
