package replicas

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// These patterns match the output of a program whose port is taken. Some programs report the error. Others,
// such as Express 5, claim to listen and then exit.
var (
	portInUsePattern = regexp.MustCompile(
		`(?i)EADDRINUSE|address (is )?already in use|port\b.{0,40}\b(in use|taken|occupied)|connection in use`)
	claimsListeningPattern = regexp.MustCompile(`(?i)\b(listening|running|started|serving|ready)\b`)
	// Lines about a debugger are ignored, because callers do not need its port.
	debuggerLinePattern = regexp.MustCompile(`(?im)^.*\b(inspector|debugger)\b.*$`)
)

var portNumberPattern = regexp.MustCompile(`\b[1-9][0-9]{1,4}\b`)

// contestedPort infers from a program's output which port it failed to bind, or returns 0. If the output
// names no port, it tries the command's arguments and then the port of the previous start. noFailure means
// that the program neither listened nor reported a failure. busy reports whether something listens on a port.
func contestedPort(output string, noFailure bool, command []string, previous int, busy func(port int) bool) int {
	output = debuggerLinePattern.ReplaceAllString(output, "")
	at := portInUsePattern.FindStringIndex(output)
	if at == nil && noFailure {
		at = claimsListeningPattern.FindStringIndex(output)
	}
	if at == nil {
		return 0
	}
	line := output[strings.LastIndexByte(output[:at[0]], '\n')+1:]
	matchLine, rest, _ := strings.Cut(line, "\n")
	texts := append([]string{matchLine, rest}, command...)
	if previous != 0 {
		texts = append(texts, strconv.Itoa(previous))
	}
	for _, text := range texts {
		for _, word := range portNumberPattern.FindAllString(text, -1) {
			if port, err := strconv.Atoi(word); err == nil && port < 1<<16 && busy(port) {
				return port
			}
		}
	}
	return 0
}

// portConflict describes a port that a function needs and another process holds. The zero value means no
// conflict.
type portConflict struct {
	port    int
	holder  string // describes the holder to the user
	sibling bool   // the holder is another replica of the same function
}

func (conflict portConflict) String() string {
	if conflict.sibling {
		return fmt.Sprintf("only one replica can run, for each of them wants port %d, which %s has: "+
			"let the application listen on the port in PORT", conflict.port, conflict.holder)
	}
	return fmt.Sprintf("port %d is taken by %s", conflict.port, conflict.holder)
}

// detectConflict checks whether the output of a function's process points to a port that another process
// holds. noFailure is as for contestedPort.
func (f *Fleet) detectConflict(fn *manifest.Function, output []byte, noFailure bool) portConflict {
	all, err := ports.ListeningCached(0)
	if err != nil {
		return portConflict{}
	}
	busy := func(port int) bool { _, ok := ports.BestOnPort(port, all); return ok }
	port := contestedPort(string(output), noFailure, fn.Command, f.opts.Discovery.get(fn).Port, busy)
	if port == 0 && portInUsePattern.Match(debuggerLinePattern.ReplaceAll(output, nil)) {
		port = f.onlySelfChosenPort()
	}
	if at, ok := ports.BestOnPort(port, all); ok {
		return f.conflictWith(fn, at)
	}
	return portConflict{}
}

// onlySelfChosenPort returns the port that replicas listen on regardless of PORT, or 0 unless there is
// exactly one such port.
func (f *Fleet) onlySelfChosenPort() (port int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, w := range f.workloads {
		for _, r := range w.replicas {
			switch {
			case r.published.PortReason == "" || r.published.Port == port:
			case port != 0:
				return 0
			default:
				port = r.published.Port
			}
		}
	}
	return port
}

// conflictWith returns the conflict between a function and the process that holds a socket.
func (f *Fleet) conflictWith(fn *manifest.Function, at ports.Socket) portConflict {
	pid, name := ports.Owner(at)
	if pid == 0 {
		return portConflict{port: at.Port, holder: "a program of another user"}
	}
	conflict := portConflict{port: at.Port, holder: fmt.Sprintf("%s (pid %d)", name, pid)}
	state, process := process.Origin(pid)
	function, isFunction := strings.CutPrefix(process, "fn-")
	if !isFunction {
		return conflict
	}
	function = function[:max(0, strings.LastIndexByte(function, '-'))]
	conflict.holder = fmt.Sprintf("the function %s (pid %d)", function, pid)
	if state != f.opts.Host.StateDir() {
		conflict.holder = fmt.Sprintf("the function %s of the stack in %s (pid %d)", function, state, pid)
	} else if function == fn.Name {
		conflict.holder, conflict.sibling = fmt.Sprintf("%s (pid %d)", process, pid), true
	}
	return conflict
}

// A contested port is checked every conflictPollInterval. After conflictTimeout the function is started
// anyway, in case its output was misread.
const (
	conflictPollInterval = 100 * time.Millisecond
	conflictTimeout      = 5 * time.Minute
)

// waitForPort waits until a contested port is free, and reports whether the replica was asked to stop
// meanwhile.
func (f *Fleet) waitForPort(w *workload, r *replica, conflict portConflict) (stopped bool) {
	detail := conflict.String() + "; it starts when the port is free"
	if r.loggedProblem != conflict.String() { // already logged if the process was slow to exit
		f.opts.Log.Warn("replica cannot start", "fn", w.fn.Name, "replica", r.name, "reason", detail)
	}
	r.loggedProblem = ""
	f.updateReplica(w, r, func(published *wire.LocalReplica) {
		*published = wire.LocalReplica{
			Name:     r.name,
			Instance: published.Instance,
			State:    wire.LocalBackoff,
			Detail:   detail,
			Unplaced: true,
		}
	})
	ticker := time.NewTicker(conflictPollInterval)
	defer ticker.Stop()
	for began := time.Now(); time.Since(began) < conflictTimeout; {
		select {
		case <-r.stop:
			return true
		case <-ticker.C:
		}
		if all, err := ports.ListeningCached(conflictPollInterval / 2); err == nil {
			if _, busy := ports.BestOnPort(conflict.port, all); !busy {
				return false
			}
		}
	}
	return false
}

// siblingConflict returns a conflict if all replicas of the function need the same port and one of them holds
// it. That saves starting a process only to see it fail.
func (f *Fleet) siblingConflict(w *workload) portConflict {
	f.mu.Lock()
	port := w.fixedPort
	f.mu.Unlock()
	if port == 0 {
		return portConflict{}
	}
	if all, err := ports.ListeningCached(0); err == nil {
		if at, ok := ports.BestOnPort(port, all); ok {
			if conflict := f.conflictWith(&w.fn, at); conflict.sibling {
				return conflict
			}
		}
	}
	return portConflict{}
}

// rememberFixedPort notes that the replicas of a function all need the same port, if the conflict shows that.
func (f *Fleet) rememberFixedPort(w *workload, conflict portConflict) {
	if conflict.sibling {
		f.mu.Lock()
		defer f.mu.Unlock()
		w.fixedPort = conflict.port
	}
}
