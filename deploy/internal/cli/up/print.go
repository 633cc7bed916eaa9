package up

import (
	"fmt"
	"io"
	"strings"
	"sync"
)

// printer writes whole lines from several at a time.
type printer struct {
	mu    sync.Mutex
	to    io.Writer
	width int // of the names before what functions print; 0: there is one, which needs no name
}

func newPrinter(to io.Writer) *printer { return &printer{to: to} }

// say is a line of ours.
func (p *printer) say(format string, values ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.to, format+"\n", values...)
}

// printed is a line that a program has printed.
func (p *printer) printed(name, line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.width > 0 {
		fmt.Fprintf(p.to, "%-*s | ", p.width, name)
	}
	fmt.Fprintln(p.to, line)
}

// names sets what stands before lines.
func (p *printer) names(all []string) {
	if len(all) < 2 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range all {
		p.width = max(p.width, len(name))
	}
}

// quiet says how long a function has to be without a call before it sleeps.
func quiet(seconds int) string {
	switch {
	case seconds == 0:
		return "after each call"
	case seconds == 60:
		return "after a quiet minute"
	case seconds%60 == 0:
		return fmt.Sprintf("after %d quiet minutes", seconds/60)
	case seconds == 1:
		return "after a quiet second"
	}
	return fmt.Sprintf("after %d quiet seconds", seconds)
}

// written is a command as somebody has written it.
func written(argv []string) string {
	if len(argv) == 3 && argv[0] == "sh" && argv[1] == "-c" {
		return argv[2]
	}
	return strings.Join(argv, " ")
}

// short is a command for people.
func short(command string) string {
	command = strings.Join(strings.Fields(command), " ")
	if letters := []rune(command); len(letters) > 80 {
		return string(letters[:79]) + "…"
	}
	return command
}
