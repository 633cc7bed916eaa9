package faults

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/child"
	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// queueProcess is a queue node of a stack that the test starts and stops itself.
type queueProcess struct {
	t         *testing.T
	c         *cluster.Cluster
	name      string
	env       []string
	process   *os.Process
	exited    chan struct{}
	logOffset int // where the output of the latest start begins
}

// takeOverQueueNodes restarts the nodes of a stack with NoRestart as children of the test.
func takeOverQueueNodes(t *testing.T, c *cluster.Cluster) (nodes []*queueProcess) {
	for _, name := range c.Queues() {
		environ, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", c.PID(name)))
		harness.Must(t, err)
		// Copy only the settings, because the supervisor ends whatever has the rest of a dead child's environment.
		env := append(c.Env(), "LOG_FORMAT=text")
		for variable := range strings.SplitSeq(string(environ), "\x00") {
			if strings.HasPrefix(variable, "QUEUE_") {
				env = append(env, variable)
			}
		}
		node := &queueProcess{t: t, c: c, name: name, env: append(env, "PATH="+cluster.Bin())}
		c.Kill(name)
		node.start()
		t.Cleanup(func() { node.stop(syscall.SIGKILL) })
		nodes = append(nodes, node)
	}
	t.Cleanup(func() { c.Stop(syscall.SIGTERM) }) // first, because the other programs wait for the queue as they stop
	return nodes
}

func (p *queueProcess) start() {
	p.logOffset = len(p.c.Log(p.name))
	log, err := os.OpenFile(filepath.Join(p.c.State, "logs", p.name+".log"), os.O_APPEND|os.O_WRONLY, 0)
	harness.Must(p.t, err)
	defer log.Close()
	cmd := exec.Command(filepath.Join(cluster.Bin(), "queue"))
	cmd.Env = p.env
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = child.Attr(syscall.SIGKILL)
	harness.Must(p.t, cmd.Start())
	exited := make(chan struct{})
	go func() { _ = cmd.Wait(); close(exited) }()
	p.process = cmd.Process
	p.exited = exited
}

func (p *queueProcess) stop(signal syscall.Signal) {
	_ = p.process.Signal(signal) // it may have exited
	<-p.exited
}

func (p *queueProcess) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// shell runs a command line in the state directory, with the node's environment.
func (p *queueProcess) shell(line string) (string, error) {
	cmd := exec.CommandContext(p.t.Context(), "/bin/sh", "-c", line)
	cmd.Env = p.env
	cmd.Dir = p.c.State
	out, err := cmd.CombinedOutput()
	if bytes.Contains(out, []byte("\ngoroutine ")) {
		p.t.Errorf("%s crashed:\n%.3000s", line, out)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", line, err, out)
	}
	return string(out), err
}

func (p *queueProcess) mustShell(line string) string {
	p.t.Helper()
	out, err := p.shell(line)
	harness.Must(p.t, err)
	return out
}

// becomeLeader returns nil if the node is ready and leads. Otherwise it asks for the leadership.
func (p *queueProcess) becomeLeader() error {
	status, body, err := adminGet(p.c, p.name, "/ready")
	if err := harness.CheckStatus(status, 200, body, err); err != nil {
		return err
	}
	if view, err := p.c.Node(p.name).Cluster(p.t.Context()); err != nil || view.GetLeader() == p.name {
		return err
	}
	_, err = p.shell("queue transfer --wait 3s --to " + p.name)
	return err
}
