package replicas

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/deploy/internal/supervisor/ports"
	process "github.com/slimfaas/slimfaas/deploy/internal/supervisor/process"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// What programs print whose port somebody else has. Some say so. Others say that they listen, and do not: Express 5 ends like that.
var (
	inUse    = regexp.MustCompile(`(?i)EADDRINUSE|address (is )?already in use|port\b.{0,40}\b(in use|taken|occupied)|connection in use`)
	pretends = regexp.MustCompile(`(?i)\b(listening|running|started|serving|ready)\b`)
	debugger = regexp.MustCompile(`(?im)^.*\b(inspector|debugger)\b.*$`) // whose port no caller needs
)

var numbers = regexp.MustCompile(`\b[1-9][0-9]{1,4}\b`)

// wanted is the port that a program wanted in vain, by what it has printed; 0: there is no sign of one. Not all of them name the port. Then its
// command may, or the port at which the function was called before. quiet: the program listened nowhere, and did not fail. busy says whether
// somebody listens on a port.
func wanted(printed string, quiet bool, command []string, before int, busy func(port int) bool) int {
	printed = debugger.ReplaceAllString(printed, "")
	at := inUse.FindStringIndex(printed)
	if at == nil && quiet {
		at = pretends.FindStringIndex(printed)
	}
	if at == nil {
		return 0
	}
	line := printed[strings.LastIndexByte(printed[:at[0]], '\n')+1:]
	said, rest, _ := strings.Cut(line, "\n")
	texts := append([]string{said, rest}, command...)
	if before != 0 {
		texts = append(texts, strconv.Itoa(before))
	}
	for _, text := range texts {
		for _, word := range numbers.FindAllString(text, -1) {
			if port, err := strconv.Atoi(word); err == nil && port < 1<<16 && busy(port) {
				return port
			}
		}
	}
	return 0
}

// taken is a port that a function wants and somebody else has. The zero taken is that there is none.
type taken struct {
	port int
	by   string // for people
	same bool   // another replica of the function has it
}

func (t taken) String() string {
	if t.same {
		return fmt.Sprintf("only one replica can run, for each of them wants port %d, which %s has: let the application listen on the port in PORT", t.port, t.by)
	}
	return fmt.Sprintf("port %d is taken by %s", t.port, t.by)
}

// inTheWay finds out whether somebody has the port that a process of a function wants, and who. quiet is as for wanted.
func (f *Fleet) inTheWay(fn *manifest.Function, printed []byte, quiet bool) taken {
	all, err := ports.ListeningCached(0)
	if err != nil {
		return taken{}
	}
	busy := func(port int) bool { _, ok := ports.BestOnPort(port, all); return ok }
	port := wanted(string(printed), quiet, fn.Command, f.o.Habits.get(fn).Port, busy)
	if port == 0 && inUse.Match(debugger.ReplaceAll(printed, nil)) {
		port = f.elsewhere()
	}
	if at, ok := ports.BestOnPort(port, all); ok {
		return f.owner(fn, at)
	}
	return taken{}
}

// elsewhere is the only port at which functions are called by their own choice; 0: there is none, or several.
func (f *Fleet) elsewhere() (port int) {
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

// owner names who listens, as somebody who wants that port has to know.
func (f *Fleet) owner(fn *manifest.Function, at ports.Socket) taken {
	pid, name := ports.Owner(at)
	if pid == 0 {
		return taken{port: at.Port, by: "a program of another user"}
	}
	t := taken{port: at.Port, by: fmt.Sprintf("%s (pid %d)", name, pid)}
	state, process := process.Origin(pid)
	function, isFunction := strings.CutPrefix(process, "fn-")
	if !isFunction {
		return t
	}
	function = function[:max(0, strings.LastIndexByte(function, '-'))]
	t.by = fmt.Sprintf("the function %s (pid %d)", function, pid)
	if state != f.o.Host.StateDir() {
		t.by = fmt.Sprintf("the function %s of the stack in %s (pid %d)", function, state, pid)
	} else if function == fn.Name {
		t.by, t.same = fmt.Sprintf("%s (pid %d)", process, pid), true
	}
	return t
}

// A port that is taken is looked at this often. After patience the function is tried all the same: its words may have been misread.
const (
	lookAtTaken = 100 * time.Millisecond
	patience    = 5 * time.Minute
)

// yield waits until a port is free. It says whether the replica was told to stop meanwhile.
func (f *Fleet) yield(w *workload, r *replica, t taken) (stopped bool) {
	detail := t.String() + "; it starts when the port is free"
	if r.logged != t.String() { // a process that was slow to end has had this said already
		f.o.Log.Warn("a replica cannot run", "fn", w.f.Name, "replica", r.name, "reason", detail)
	}
	r.logged = ""
	f.change(w, r, func(published *wire.LocalReplica) {
		*published = wire.LocalReplica{
			Name:     r.name,
			Instance: published.Instance,
			State:    wire.LocalBackoff,
			Detail:   detail,
			Unplaced: true,
		}
	})
	ticker := time.NewTicker(lookAtTaken)
	defer ticker.Stop()
	for began := time.Now(); time.Since(began) < patience; {
		select {
		case <-r.stop:
			return true
		case <-ticker.C:
		}
		if all, err := ports.ListeningCached(lookAtTaken / 2); err == nil {
			if _, busy := ports.BestOnPort(t.port, all); !busy {
				return false
			}
		}
	}
	return false
}

// sibling is the port that every replica of a function wants, while another one has it. Who knows that need not start one to see it fail.
func (f *Fleet) sibling(w *workload) taken {
	f.mu.Lock()
	port := w.shared
	f.mu.Unlock()
	if port == 0 {
		return taken{}
	}
	if all, err := ports.ListeningCached(0); err == nil {
		if at, ok := ports.BestOnPort(port, all); ok {
			if t := f.owner(&w.f, at); t.same {
				return t
			}
		}
	}
	return taken{}
}

// shares remembers for a function that its replicas want the same port.
func (f *Fleet) shares(w *workload, t taken) {
	if t.same {
		f.mu.Lock()
		defer f.mu.Unlock()
		w.shared = t.port
	}
}
