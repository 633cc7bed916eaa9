//go:build bench

package bench

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/testnet"
)

// laptop is one project of `slimfaas up`, with a home directory and therefore a stack of its own.
type laptop struct {
	t              *testing.T
	programs, home string
	functionURL    string // of the first function
}

// startLaptop runs `slimfaas up -d` on a project with the functions f0, f1 and so on.
func startLaptop(t *testing.T, programs string, functions int) *laptop {
	home, err := os.MkdirTemp("", "bench") //nolint:usetesting // t.TempDir is too long for the path of a socket
	harness.Must(t, err)
	l := &laptop{
		t:        t,
		programs: programs,
		home:     home,
	}
	t.Cleanup(l.stop)
	manifest := "functions:\n"
	for i := range functions {
		manifest += fmt.Sprintf("  f%d:\n    command: [%q]\n", i, filepath.Join(cluster.Bin(), "demo-function"))
	}
	harness.Must(t, os.Mkdir(filepath.Join(home, "app"), 0o700))
	harness.Must(t, os.WriteFile(filepath.Join(home, "app", "slimfaas.local.yaml"), []byte(manifest), 0o600))
	output, _ := l.run("slimfaas", "up", "-d")
	match := regexp.MustCompile(`also at (http://127\.0\.0\.1:\d+)`).FindStringSubmatch(output)
	if match == nil {
		t.Fatalf("slimfaas up named no port of f0:\n%s", output)
	}
	l.functionURL = match[1] + "/hello/x"
	return l
}

func (l *laptop) stop() {
	if _, err := os.Stat(l.home); err == nil {
		l.run("slimfaas", "down")
		harness.Must(l.t, os.RemoveAll(l.home))
	}
}

// run runs a command in the project's directory, and returns its output and CPU time.
func (l *laptop) run(program string, args ...string) (output string, cpu time.Duration) {
	if program == "slimfaas" {
		program = filepath.Join(l.programs, program)
	}
	command := exec.Command(program, args...) // without the test's context, because cleanups run commands too
	command.Dir = filepath.Join(l.home, "app")
	command.Env = []string{"HOME=" + l.home, "PATH=" + os.Getenv("PATH")}
	raw, err := command.CombinedOutput()
	if err != nil {
		l.t.Fatalf("%s %v: %v\n%s", program, args, err, raw)
	}
	return string(raw), command.ProcessState.UserTime() + command.ProcessState.SystemTime()
}

// measureCommand repeats a command. The CPU time is that of the command and of pids.
func (l *laptop) measureCommand(duration time.Duration, pids []int, program string, args ...string) sample {
	var commandCPU time.Duration
	s := repeatFor(duration, pids, func() int {
		_, cpu := l.run(program, args...)
		commandCPU += cpu
		return 1
	})
	s.serverCPU += commandCPU / time.Duration(s.successfulCalls)
	return s
}

// pids returns the processes of SlimFaas itself.
func (l *laptop) pids() (pids []int) {
	executable, err := filepath.EvalSymlinks(filepath.Join(l.programs, "slimfaas"))
	harness.Must(l.t, err)
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range dirs {
		if path, _ := os.Readlink(dir + "/exe"); path != executable {
			continue
		}
		if environ, _ := os.ReadFile(dir + "/environ"); slices.Contains(strings.Split(string(environ), "\x00"), "HOME="+l.home) {
			pid, err := strconv.Atoi(filepath.Base(dir))
			harness.Must(l.t, err)
			pids = append(pids, pid)
		}
	}
	return pids
}

func (l *laptop) sleepFunction() {
	l.run("slimfaas", "sleep", "f0")
	pollUntilNil(l.t, "f0 is asleep", 50*time.Millisecond, func() error {
		if output, _ := l.run("slimfaas", "ls"); !regexp.MustCompile(`(?m)^f0 +Asleep`).MatchString(output) {
			return fmt.Errorf("slimfaas ls printed:\n%s", output)
		}
		return nil
	})
}

// measureLaptop measures the commands, and what a local stack does with processes.
func measureLaptop(t *testing.T, table *featureTable) {
	testnet.OccupyDefaultPorts(t)
	if isFeatureSelected("laptop-memory") && table.idleMiB == nil {
		defer startIdleStacks(t, table)()
	}
	project := perBuild(func(programs string) *laptop { return startLaptop(t, programs, 20) })
	measureCommands(t, table, project)
	measureStarts(t, table, project)
	measureJobs(t, table)
}

// startIdleStacks starts a stack of each build. measure records their memory, once they have trimmed their heaps.
func startIdleStacks(t *testing.T, table *featureTable) (measure func()) {
	laptops := map[string]*laptop{}
	for contender, programs := range builds() {
		laptops[contender] = startLaptop(t, programs, 1)
		laptops[contender].sleepFunction()
	}
	settledAt := time.Now().Add(12 * time.Second)
	return func() {
		if t.Failed() {
			return
		}
		harness.Sleep(time.Until(settledAt))
		table.idleMiB = map[string]float64{}
		for contender, l := range laptops {
			for _, pid := range l.pids() {
				table.idleMiB[contender] += privateMemoryMiB(t, pid)
			}
		}
	}
}

func measureCommands(t *testing.T, table *featureTable, project func(string) *laptop) {
	for _, args := range [][]string{{"ls"}, {"call", "f0", "/hello/x"}} {
		table.compare(t, feature{
			name:  "laptop-" + args[0],
			title: "`slimfaas " + args[0] + "` with 20 functions",
			measure: func(programs string, d time.Duration) sample {
				return project(programs).measureCommand(d, nil, "slimfaas", args...)
			},
			baselineTitle: "a call with curl",
			measureBaseline: func(d time.Duration) sample {
				l := project(cluster.Bin())
				return l.measureCommand(d, nil, "curl", "-fsS", l.functionURL)
			},
			isSequential: true,
		})
	}

	reload := func(programs string, d time.Duration) sample {
		return project(programs).measureCommand(d, project(programs).pids(), "slimfaas", "up", "--reload")
	}
	table.compare(t, feature{
		name:  "laptop-reload",
		title: "`slimfaas up --reload` with 20 functions, beside 10,000 open files",
		measure: func(programs string, d time.Duration) sample {
			for range 10_000 {
				file, err := os.Open(os.DevNull)
				harness.Must(t, err)
				defer file.Close()
			}
			return reload(programs, d)
		},
		baselineTitle:   "without those files",
		measureBaseline: func(d time.Duration) sample { return reload(cluster.Bin(), d) },
		isSequential:    true,
	})

	validate := func(programs string, services int, d time.Duration) sample {
		compose := "services:\n"
		for i := range services {
			compose += fmt.Sprintf("  f%d:\n    image: nginx\n    labels: {SlimFaas/Function: 'true'}\n", i)
		}
		return project(programs).measureCommand(d, nil, "slimfaas", "validate", writeTempFile(t, "compose.yaml", compose))
	}
	table.compare(t, feature{
		name:            "laptop-validate",
		title:           "`slimfaas validate` with 800 Compose services",
		measure:         func(programs string, d time.Duration) sample { return validate(programs, 800, d) },
		baselineTitle:   "100 services",
		measureBaseline: func(d time.Duration) sample { return validate(cluster.Bin(), 100, d) },
		isSequential:    true,
	})
}

func measureStarts(t *testing.T, table *featureTable, project func(string) *laptop) {
	table.compare(t, feature{
		name:  "laptop-wake",
		title: "Cold start of a small Go server",
		measure: func(programs string, _ time.Duration) sample {
			l := project(programs)
			l.sleepFunction()
			return repeatFor(0, l.pids(), func() int {
				harness.Must(t, getOK(l.functionURL))
				return 1
			})
		},
		baselineTitle:   "starting it directly",
		measureBaseline: func(time.Duration) sample { return measureDirectStart(t) },
		isSequential:    true,
	})
	table.compare(t, feature{
		name:  "laptop-sleep",
		title: "`slimfaas sleep` right after `up -d`",
		measure: func(programs string, d time.Duration) sample {
			if d < *measureDuration { // a new stack cannot be warmed up
				return sample{}
			}
			l := startLaptop(t, programs, 1)
			defer l.stop()
			return l.measureCommand(0, nil, "slimfaas", "sleep", "f0")
		},
		baselineTitle: "`slimfaas ls`",
		measureBaseline: func(d time.Duration) sample {
			return project(cluster.Bin()).measureCommand(d, nil, "slimfaas", "ls")
		},
		isSequential: true,
	})
}

func getOK(url string) error {
	response, err := cluster.Client.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, response.Status)
	}
	return nil
}

// measureDirectStart measures the time until a new demo function responds, and the CPU time that it needs for that.
func measureDirectStart(t *testing.T) sample {
	port := freePorts(t, 1)[0]
	server := exec.CommandContext(t.Context(), filepath.Join(cluster.Bin(), "demo-function"))
	server.Env = []string{"PORT=" + port}
	s := repeatFor(0, nil, func() int {
		harness.Must(t, server.Start())
		pollUntilNil(t, "the server responds", time.Millisecond, func() error {
			return getOK("http://127.0.0.1:" + port + "/hello/x")
		})
		return 1
	})
	s.serverCPU = totalCPUTime([]int{server.Process.Pid})
	_, _ = server.Process.Kill(), server.Wait() // it ends by that signal
	return s
}

func measureJobs(t *testing.T, table *featureTable) {
	stack := perBuild(func(programs string) featureStack {
		s := startFeatureStack(t, programs, 1, "  {}",
			"jobs:\n  nothing:\n    command: [\"true\"]\n    annotations: {SlimFaas/Job: \"true\"}\n")
		harness.JobClient{T: t, Cluster: s.Cluster}.WaitForJob("nothing")
		return s
	})
	table.compare(t, feature{
		name:  "laptop-job",
		title: "A job that runs `true`, until its result",
		measure: func(programs string, d time.Duration) sample {
			s := stack(programs)
			defer profileStack(t, s.Cluster, programs, d)()
			jobs := harness.JobClient{T: t, Cluster: s.Cluster}
			return repeatFor(d, append(slices.Clone(s.pids), s.SupervisorPID()), func() int {
				jobs.WaitForRun("nothing", jobs.StartRun("nothing", "{}"), "Succeeded")
				return 1
			})
		},
		baselineTitle: "`true` alone",
		measureBaseline: func(d time.Duration) sample {
			alone := &laptop{
				t:    t,
				home: t.TempDir(),
			}
			harness.Must(t, os.Mkdir(filepath.Join(alone.home, "app"), 0o700))
			return alone.measureCommand(d, nil, "true")
		},
		isSequential: true,
	})
}
