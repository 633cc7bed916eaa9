package web

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// TestPicturesOfTerminal records README's animation: real commands, with their real output and duration.
func TestPicturesOfTerminal(t *testing.T) {
	dir := picturesDir(t)
	path := "PATH=" + cluster.Bin() + string(os.PathListSeparator) + os.Getenv("PATH")
	project, home := t.TempDir(), t.TempDir()
	const manifest = `functions: {shop: {command: [demo-function], environment: {START_DELAY_MS: "1500"}}}`
	if err := os.WriteFile(filepath.Join(project, "slimfaas.local.yaml"), []byte(manifest), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(line string) string {
		process := exec.CommandContext(t.Context(), "bash", "-c", line)
		process.Dir = project
		process.Env = []string{path, "HOME=" + home, "TMPDIR=" + home}
		output, err := process.Output()
		if err != nil {
			t.Fatalf("command %s failed: %v\n%s", line, err, output)
		}
		return string(output)
	}
	run("slimfaas up -d")
	defer run("slimfaas down")
	run("until slimfaas ls | grep Asleep; do slimfaas sleep shop; sleep 1; done")
	run("until slimfaas ls | grep 'no recent calls'; do sleep 1; done")
	url := strings.TrimSpace(run("slimfaas ls | grep -o 'http://[^ ]*'"))

	p := startBrowser(t).newTab()
	p.emulateDisplay(1130, 270, 1, "dark")
	p.waitFor("the terminal is drawn", `document.body.style =
		'margin: 20px; font: 15px/1.5 monospace; white-space: pre; overflow: hidden; color: #e6e6e6; background: #1c1c21', true`)
	recording := &screenRecording{p: p}
	clock := time.Now()
	show := func(text, color string, duration time.Duration) {
		p.waitFor("the text is shown", `document.body.append(Object.assign(document.createElement('span'),
			{textContent: `+jsString(text)+`, style: 'color: `+color+`'})), true`)
		frame := decodePNG(t, takeScreenshot(p, ""))
		for ; duration > 0; duration -= time.Second { // encodeGIF shows a frame for at most a second
			recording.frames = append(recording.frames, frame)
			recording.capturedAt = append(recording.capturedAt, clock)
			clock = clock.Add(min(duration, time.Second))
		}
	}
	// The first frame is all that a reader sees while the animation is paused.
	show("$ ", "#7ad6a0", 0)
	show("slimfaas ls\n", "#ffffff", 0)
	show(run("slimfaas ls")+"\n", "inherit", 2*time.Second)
	for _, step := range []struct{ line, comment string }{
		{"curl " + url, "  # held while shop starts"},
		{"slimfaas ls", ""},
	} {
		show("$ ", "#7ad6a0", 500*time.Millisecond)
		for word := range strings.SplitAfterSeq(step.line, " ") {
			show(word, "#ffffff", 200*time.Millisecond)
		}
		startedAt := time.Now()
		output := run(step.line)
		show(step.comment+"\n", "#9a9aa5", time.Since(startedAt))
		show(output+"\n", "inherit", 2*time.Second)
	}
	writeImage(t, filepath.Join(dir, "request.gif"), recording.encodeGIF)
}
