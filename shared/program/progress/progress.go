// Package progress shows a one-line progress indicator on a terminal while a command waits or transfers data.
package progress

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/slimfaas/slimfaas/shared/api/stats"
	"github.com/slimfaas/slimfaas/shared/util/printable"
)

const (
	// redrawInterval is also the delay before the first frame, so quick commands show no indicator.
	redrawInterval = 200 * time.Millisecond
	spinnerFrames  = `|/-\`
	defaultWidth   = 80
)

// Indicator is a line with a spinner, a status text, the bytes transferred (if any) and the elapsed time. Its
// methods are safe for concurrent use.
type Indicator struct {
	stop func()

	mu                 sync.Mutex // guards the fields below
	status             string
	transferred, total int64
}

// Start shows an indicator on out, which is usually standard error. If out is not a terminal, the indicator
// writes nothing. The caller must call Stop before it prints anything else to the terminal.
func Start(out io.Writer, status string) *Indicator {
	p := &Indicator{status: status, stop: func() {}}
	terminal, ok := out.(*os.File)
	if !ok || !term.IsTerminal(int(terminal.Fd())) {
		return p
	}
	stopping := make(chan struct{})
	var drawer sync.WaitGroup
	drawer.Go(func() { p.drawUntil(stopping, terminal) })
	p.stop = sync.OnceFunc(func() {
		close(stopping)
		drawer.Wait()
	})
	return p
}

// Stop erases the indicator. It may be called more than once.
func (p *Indicator) Stop() { p.stop() }

// SetStatus replaces the status text.
func (p *Indicator) SetStatus(status string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status = status
}

// StartTransfer resets the byte count and sets the expected total. A total of 0 or less means unknown.
func (p *Indicator) StartTransfer(total int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transferred = 0
	p.total = total
}

// Write counts data as transferred, for use with io.TeeReader and io.MultiWriter. It never fails.
func (p *Indicator) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transferred += int64(len(data))
	return len(data), nil
}

// drawUntil redraws the line until stopping is closed, and then erases it. It uses only carriage returns and
// spaces, which also work on terminals without escape sequences.
func (p *Indicator) drawUntil(stopping <-chan struct{}, terminal *os.File) {
	start := time.Now()
	ticker := time.NewTicker(redrawInterval)
	defer ticker.Stop()
	drawnWidth := 0
	for frame := 0; ; frame++ {
		select {
		case <-stopping:
			if drawnWidth > 0 {
				fmt.Fprintf(terminal, "\r%*s\r", drawnWidth, "")
			}
			return
		case <-ticker.C:
		}
		width, _, err := term.GetSize(int(terminal.Fd()))
		if err != nil || width < 2 {
			width = defaultWidth
		}
		width-- // a full line would wrap on some terminals
		line := p.formatLine(frame, time.Since(start), width)
		drawnWidth = min(max(drawnWidth, len([]rune(line))), width)
		fmt.Fprintf(terminal, "\r%-*s", drawnWidth, line)
	}
}

// formatLine returns a line of at most width characters. The status text is shortened first.
func (p *Indicator) formatLine(frame int, elapsed time.Duration, width int) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	figures := "  "
	switch {
	case p.total > 0:
		figures += fmt.Sprintf("%s / %s (%d%%)  ", FormatSize(p.transferred), FormatSize(p.total),
			min(100, p.transferred*100/p.total))
	case p.transferred > 0:
		figures += FormatSize(p.transferred) + "  "
	}
	figures += fmt.Sprintf("%d:%02d", elapsed/time.Minute, elapsed%time.Minute/time.Second)
	status := printable.Escape(strings.Join(strings.Fields(p.status), " "))
	head := fmt.Sprintf("%c %s", spinnerFrames[frame%len(spinnerFrames)], status)
	return truncate(truncate(head, max(1, width-len(figures)))+figures, width)
}

func truncate(text string, width int) string { return fmt.Sprintf("%.*s", width, text) }

// FormatSize formats a number of bytes in decimal units, such as "12 B", "4.5 kB" or "3.1 GB".
func FormatSize(bytes int64) string {
	switch {
	case bytes < 1000:
		return fmt.Sprintf("%d B", bytes)
	case bytes < 999_500:
		return stats.FormatNumber(float64(bytes)/1000) + " kB"
	}
	return stats.FormatBytes(bytes)
}
