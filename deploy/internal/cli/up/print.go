package up

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/truncate"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// printer writes whole lines. It is safe for concurrent use.
type printer struct {
	mu          sync.Mutex
	out         io.Writer
	prefixWidth int // width of the name printed before each output line; 0 means no prefix
}

func newPrinter(out io.Writer) *printer { return &printer{out: out} }

// printf prints a status message from SlimFaas, as opposed to the output of an application.
func (p *printer) printf(format string, values ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.out, format+"\n", values...)
}

// printOutput prints a line of output from the named function or process (a long-running command in the manifest).
func (p *printer) printOutput(name, line string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.prefixWidth > 0 {
		fmt.Fprintf(p.out, "%-*s | ", p.prefixWidth, name)
	}
	fmt.Fprintln(p.out, line)
}

// setPrefixWidthFor sizes the name column for the functions and processes whose output will be printed. With
// fewer than two names, lines get no prefix.
func (p *printer) setPrefixWidthFor(names []string) {
	if len(names) < 2 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		p.prefixWidth = max(p.prefixWidth, len(name))
	}
}

// describeIdleTimeout tells when an idle function is scaled to zero, as a phrase that completes "it sleeps",
// such as "after 5m without calls".
func describeIdleTimeout(seconds int) string {
	if seconds == 0 {
		return "after each call"
	}
	return "after " + userinput.FormatDuration(time.Duration(seconds)*time.Second) + " without calls"
}

// formatCommand returns a command as text in which to look for patterns. Of `sh -c SCRIPT`, it returns the script.
func formatCommand(argv []string) string {
	if len(argv) == 3 && argv[0] == "sh" && argv[1] == "-c" {
		return argv[2]
	}
	return strings.Join(argv, " ")
}

// abbreviateCommand shortens a line from manifest.FormatCommand to at most 80 characters.
func abbreviateCommand(command string) string {
	return truncate.Width(command, 80)
}
