package snippets

import (
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// demoCommands lists, in the order in which `make run` prints them, what the comment before each command says and the
// patterns that its output must match.
var demoCommands = []struct {
	comment string
	want    []string
}{
	{"A sync call", []string{`^HTTP/1.1 200`, `Server-Timing: .*(start|probe);dur=\d{4}`, `Hello world`}},
	{"An async call", []string{`"Function":"fibonacci1","State":"Succeeded"`}},
	{"An event", []string{`"fibonacci3"[^}]*"Status":204`, `"fibonacci4"[^}]*"Status":204`}},
	{"A private function", []string{`^HTTP/1.1 404`}},
	{"A job", []string{`"State":"Succeeded"`, `fibonacci 30 is 832040`}},
	{"The cluster", []string{`queue leader +queue-\d`, `scaler leader +scaler-[01]`, `edges .*edge-0`, `edges .*edge-1`}},
	{"The second edge", []string{`^HTTP/1.1 200`, `Hello world`}},
	{"Kill the queue's leader", []string{`"Function":"fibonacci1","State":"Succeeded"`}},
	{"The dashboard", []string{`^http://127.0.0.1:30031/\n`}},
}

// startDemo runs `make run` as a terminal does, in a process group of its own. It returns the output once the demo is
// ready.
func startDemo(t *testing.T, s *shell) string {
	t.Helper()
	s.run(t, `set -m; make -s -C ~/clone -o build run STATE="$HOME/my state" >~/demo.log 2>&1 & demo=$!; set +m`)
	s.check(t, "make run", command{text: "grep -c 'slimfaas open$' ~/demo.log", want: "1"}, true)
	output, _ := s.run(t, "cat ~/demo.log")
	return output
}

// stopDemo runs kill with the given arguments, and checks that the demo ends without an error and leaves no process.
func stopDemo(t *testing.T, s *shell, killArgs string) {
	t.Helper()
	before, _ := s.run(t, "cat ~/demo.log")
	s.run(t, "kill "+killArgs+"; wait $demo")
	after, _ := s.run(t, "cat ~/demo.log")
	output := strings.TrimPrefix(after, before)
	if !strings.Contains(output, "msg=stopped") {
		t.Errorf("when make ended, the output was %q, want the demo to have stopped", output)
	}
	expected := regexp.MustCompile(`level=INFO|^make: .*(Interrupt|Terminated)`)
	for line := range strings.Lines(output) {
		if !expected.MatchString(line) {
			t.Errorf("the stop printed %q, want no error or warning", line)
		}
	}
	s.check(t, "make run", command{text: "echo /proc/[0-9]*", want: "/proc/1"}, true)
}

func TestDemoStopsWhenOnlyMakeIsTerminated(t *testing.T) {
	harness.LimitedParallel(t)
	s := startShell(t)
	startDemo(t, s)
	stopDemo(t, s, "-TERM $demo")
}

func TestDemoStartsBesideUpOnItsSecondPort(t *testing.T) {
	skipUnlessInstalled(t, []block{{text: "curl "}})
	harness.LimitedParallel(t)
	s := startShell(t)
	s.saveFile(t, "index.html", "shop")
	s.saveFile(t, "slimfaas.local.yaml",
		"schemaVersion: 1\ncluster: {nodes: 1, entrypointPort: 30022}\nfunctions: {shop: {command: slimfaas files .}}\n")
	s.check(t, "slimfaas up", command{text: "slimfaas up -d"}, false)
	output := startDemo(t, s)
	if want := "The demo runs one edge,"; !strings.Contains(output, want) {
		t.Errorf("make run printed %q, want it to contain %q", output, want)
	}
	if strings.Contains(output, ":30022/") {
		t.Errorf("make run printed %q, want no command for port 30022, which is another stack's", output)
	}
	for url, want := range map[string]string{
		"http://127.0.0.1:30021/function/fibonacci3/hello/world": "Hello world",
		"http://127.0.0.1:30022/function/shop/":                  "shop",
	} {
		s.check(t, "make run", command{text: "curl " + url, want: want}, false)
	}
}

func TestDemoCommandsShowWhatTheySay(t *testing.T) {
	skipUnlessInstalled(t, []block{{text: "curl "}})
	harness.LimitedParallel(t)
	s := startShell(t)
	waitFor := func(text, want string) { s.check(t, "make run", command{text: text, want: want}, true) }
	output := startDemo(t, s)
	if want := "The demo runs two edges, three queue nodes and two scalers."; !strings.Contains(output, want) {
		t.Errorf("make run printed %q, want it to contain %q", output, want)
	}
	printed := regexp.MustCompile(`(?m)^# (.*)\n(.*)`).FindAllStringSubmatch(output, -1)
	if len(printed) != len(demoCommands) {
		t.Fatalf("make run printed %d commands, want %d:\n%s", len(printed), len(demoCommands), output)
	}
	runAll := func(when string) {
		for i, c := range demoCommands {
			comment, text := printed[i][1], printed[i][2]
			if !strings.HasPrefix(comment, c.comment) {
				t.Fatalf("comment %d = %q, want one that begins with %q", i+1, comment, c.comment)
			}
			got, _ := s.run(t, text)
			t.Logf("$ %s\n%s", text, got)
			for _, pattern := range c.want {
				if !regexp.MustCompile(pattern).MatchString(got) {
					t.Errorf("%s: the output of %s does not match %s", when, text, pattern)
				}
			}
		}
	}
	waitFor("curl http://127.0.0.1:30022/function/fibonacci3/hello/world", "Hello world")
	waitFor(`ls ~/"my state"/pids | grep -c '^scaler-.\.pid$'`, "2")
	if logged, found := s.run(t, `grep -r ERROR ~/demo.log ~/"my state"/logs`); found {
		t.Errorf("a healthy first start logged errors, want none:\n%s", logged)
	}
	runAll("at once")

	waitFor("slimfaas sleep fibonacci4", "") // its idle timeout is a minute
	waitFor("slimfaas ls | grep -c Asleep", "4")
	runAll("after sleeping")
	waitFor(printed[2][2]+` | grep -o '"fn-fibonacci3-.","Status":204' | wc -l`, "2")

	// The 404 is a refusal: an internal caller gets a response.
	waitFor("curl http://127.0.0.1:30031/function/fibonacci4/hello/world", "Hello world")

	stopDemo(t, s, "-INT -- -$demo") // Ctrl-C
}
